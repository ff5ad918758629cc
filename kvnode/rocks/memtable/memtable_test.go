package memtable_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/kvnode/rocks/memtable"
)

// database is a RocksDB with either memtable.
type database struct {
	*grocksdb.DB

	tb    testing.TB
	read  *grocksdb.ReadOptions
	write *grocksdb.WriteOptions
	close func()
}

func open(tb testing.TB, dir string, o *grocksdb.Options) *database {
	tb.Helper()
	o.SetCreateIfMissing(true)
	db, err := grocksdb.OpenDb(o, dir)
	if err != nil {
		tb.Fatal(err)
	}
	d := &database{DB: db, tb: tb, read: grocksdb.NewDefaultReadOptions(), write: grocksdb.NewDefaultWriteOptions()}
	d.close = sync.OnceFunc(func() {
		db.Close()
		d.read.Destroy()
		d.write.Destroy()
		o.Destroy()
	})
	tb.Cleanup(d.close)
	return d
}

func (d *database) check(err error) {
	if err != nil {
		d.tb.Error(err)
	}
}

func (d *database) commit(fill func(*grocksdb.WriteBatch)) {
	b := grocksdb.NewWriteBatch()
	defer b.Destroy()
	fill(b)
	d.check(d.Write(d.write, b))
}

func (d *database) get(key []byte) string {
	value, err := d.GetBytes(d.read, key)
	d.check(err)
	return string(value)
}

func (d *database) seek(key []byte) string {
	it := d.NewIterator(d.read)
	defer it.Close()
	if it.Seek(key); !it.Valid() || !bytes.Equal(it.Key().Data(), key) {
		return ""
	}
	return string(it.Value().Data())
}

func (d *database) flush() {
	o := grocksdb.NewDefaultFlushOptions()
	defer o.Destroy()
	d.check(d.Flush(o))
}

// randomKey returns keys that repeat, extend each other, end in zeros, and have lengths around
// the limits of the sort and of a one-byte varint.
func randomKey(r *rand.Rand) []byte {
	prefixes := []int{0, 0, 5, 12, 109, 118, 300}
	key := bytes.Repeat([]byte("p"), prefixes[r.IntN(len(prefixes))])
	for range r.IntN(5) {
		key = append(key, "\x00\x01p\xff"[r.IntN(4)])
	}
	return key
}

func (d *database) writeRandomly(r *rand.Rand) {
	d.commit(func(b *grocksdb.WriteBatch) {
		for range 1 << r.IntN(1+r.IntN(12)) { // small batches leave many runs
			if r.IntN(4) == 0 {
				b.Delete(randomKey(r))
			} else {
				b.Put(randomKey(r), strconv.AppendInt(nil, r.Int64(), 36))
			}
		}
	})
}

func moveRandomly(r *rand.Rand, it *grocksdb.Iterator) string {
	switch move := r.IntN(16); {
	case move == 0:
		it.SeekToFirst()
	case move == 1:
		it.SeekToLast()
	case move < 4:
		it.SeekForPrev(randomKey(r))
	case move < 6 || !it.Valid():
		it.Seek(randomKey(r))
	case move < 11:
		it.Prev()
	default:
		it.Next()
	}
	if !it.Valid() {
		return fmt.Sprint("end ", it.Err())
	}
	return fmt.Sprintf("%q=%s", it.Key().Data(), it.Value().Data())
}

// play runs the random operations of a seed and returns what they read.
func (d *database) play(seed uint64) (seen []string) {
	r := rand.New(rand.NewPCG(seed, 0))
	earlier := grocksdb.NewDefaultReadOptions()
	defer earlier.Destroy()
	for range 150 {
		snapshot, it := d.NewSnapshot(), d.NewIterator(d.read)
		earlier.SetSnapshot(snapshot)
		d.writeRandomly(r)
		switch r.IntN(100) {
		case 0:
			d.flush()
		case 1:
			from := randomKey(r)
			d.commit(func(b *grocksdb.WriteBatch) { b.DeleteRange(from, append(from, 'q')) })
		}
		for range 40 {
			key := randomKey(r)
			old, err := d.GetBytes(earlier, key)
			seen = append(seen, moveRandomly(r, it), fmt.Sprintf("%q is %q, was %q %v", key, d.get(key), old, err))
		}
		it.Close()
		d.ReleaseSnapshot(snapshot)
	}
	return seen
}

// The first database also changes its memtable at each restart, as an upgrade and a rollback do.
func TestReadsMatchThoseOfTheSkipList(t *testing.T) {
	dir, reference := t.TempDir(), open(t, t.TempDir(), grocksdb.NewDefaultOptions())
	seed := rand.Uint64()
	for life := range uint64(8) {
		options := memtable.NewOptions
		if life%3 == 2 {
			options = grocksdb.NewDefaultOptions
		}
		d := open(t, dir, options())
		got, want := d.play(seed+life), reference.play(seed+life)
		d.close()
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("safety violation: seed %d, life %d, read %d: %s, want %s", seed, life, i, got[i], want[i])
			}
		}
	}
}

// RocksDB can ignore a plugin that it does not know.
func TestOptionsSelectTheMemtable(t *testing.T) {
	dir := t.TempDir()
	open(t, dir, memtable.NewOptions()).close()
	log, err := os.ReadFile(filepath.Join(dir, "LOG"))
	if err != nil || !bytes.Contains(log, []byte("memtable_factory: MiruvorMemtable")) {
		t.Errorf("RocksDB's log does not name the memtable (%v)", err)
	}
}

// Among 400,000 keys, about 18 pairs share their 32-bit hash.
func TestKeysWithTheSameHashStayApart(t *testing.T) {
	const keys = 400_000
	d := open(t, t.TempDir(), memtable.NewOptions())
	d.commit(func(b *grocksdb.WriteBatch) {
		for n := range keys {
			b.Put([]byte(strconv.Itoa(n)), []byte(strconv.Itoa(n)))
		}
	})
	for n := range keys {
		if key := strconv.Itoa(n); d.get([]byte(key)) != key {
			t.Fatalf("safety violation: key %s has the value %q", key, d.get([]byte(key)))
		}
	}
}

// RocksDB inserts the batches of a write group in parallel, so an older version may arrive last.
// One batch begins with other keys, so that later ones overtake it even on a single core.
func TestConcurrentBatchesLeaveTheNewestVersion(t *testing.T) {
	const batches, otherKeys = 8, 16_000 // a group takes 128 KiB beside its first batch
	d := open(t, t.TempDir(), memtable.NewOptions())
	d.write.SetSync(true) // groups form while one writer waits for the disk
	for round := range 40 {
		var writers, filled sync.WaitGroup
		filled.Add(batches)
		for w := range batches {
			writers.Go(func() {
				d.commit(func(b *grocksdb.WriteBatch) {
					if w == round%batches {
						for n := range otherKeys {
							b.Put([]byte{'x', byte(n >> 8), byte(n)}, nil)
						}
					}
					for _, n := range rand.Perm(200) {
						b.Put(fmt.Append(nil, n), fmt.Append(nil, round, w))
					}
					filled.Done()
					filled.Wait()
				})
			})
		}
		writers.Wait()
		want := d.seek([]byte("0"))
		for n := range 200 {
			if got := d.get(fmt.Append(nil, n)); got != want {
				t.Fatalf("safety violation: key %d is from batch %q, the newest is %q", n, got, want)
			}
		}
	}
}

func TestReadersSeeEveryCompletedWrite(t *testing.T) {
	const writes = 20_000
	o := memtable.NewOptions()
	o.SetWriteBufferSize(256 << 10)
	d := open(t, t.TempDir(), o)
	var written atomic.Int64
	var readers sync.WaitGroup
	for _, read := range []func([]byte) string{d.get, d.seek, d.seek} {
		readers.Go(func() {
			for n := int64(0); n < writes; n = written.Load() {
				if n > 0 && read(fmt.Append(nil, n)) != "v" {
					t.Errorf("safety violation: write %d is missing", n)
					return
				}
			}
		})
	}
	for written.Load() < writes {
		d.check(d.Put(d.write, fmt.Append(nil, written.Load()+1), []byte("v")))
		written.Add(1)
	}
	readers.Wait()
}
