package rocks

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/linxGnu/grocksdb"
	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/shard/engine"
)

var benchKeys = flag.Int("keys", 1_000_000, "keys of BenchmarkRandomReads; each takes 115 B in TMPDIR")

func TestAGetReadsLittleWhenFiltersOutgrowTheCache(t *testing.T) {
	d := newDataset(t, t.TempDir(), 1, 200_000, 1<<20)
	e := d.open(t, 1<<20)
	defer closed(t, e)
	e.options.cache.SetCapacity(128 << 10)

	const reads = 500
	for _, parity := range []int{present, absent} {
		if got := blockBytesRead(func() { d.read(t, e, reads, parity) }) / reads; got == 0 || got > 24<<10 {
			t.Errorf("a get read %d bytes, want a few blocks of 4 KiB", got)
		}
	}
}

// What tables pin cannot be evicted, so it decides how many keys fit a store's memory.
func TestTablesPinLittleOfTheCacheForEachKey(t *testing.T) {
	pinned := func(keys int) float64 {
		d := newDataset(t, t.TempDir(), 1, keys, 8<<20)
		e := d.open(t, 8<<20)
		defer closed(t, e)
		// Level 0 pins whole filters, but its size has a bound.
		e.spaces[d.spaces[0]].compact(grocksdb.Range{}, grocksdb.KForceOptimized)
		d.read(t, e, 100, absent)
		return float64(e.options.cache.GetPinnedUsage())
	}
	const few, many = 20_000, 220_000
	perKey := (pinned(many) - pinned(few)) / (many - few)
	t.Logf("each key pins %.3f bytes", perKey)
	if perKey <= 0 || perKey > 0.05 {
		t.Error("want more than 0, and at most 0.05")
	}
}

func TestAGetDoesNotReadTheLargeValuesBesideItsKey(t *testing.T) {
	e := (&dataset{dir: t.TempDir()}).open(t, 8<<20)
	defer closed(t, e)
	s, err := e.CreateSpace()
	check(t, err)
	large := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{}).Read(large)
	b := e.NewBatch()
	defer b.Release()
	b.Put(s, []byte("page:1:body"), large)
	b.Put(s, []byte("page:1:etag"), large[:32])
	b.Put(s, []byte("page:1:html"), large)
	check(t, e.Commit(b, false))
	flush := grocksdb.NewDefaultFlushOptions()
	defer flush.Destroy()
	check(t, e.db.FlushCF(e.spaces[s].handle, flush))

	var value []byte
	got := blockBytesRead(func() { value, _, err = e.spaces[s].Get([]byte("page:1:etag")) })
	if err != nil || len(value) != 32 || got == 0 || got > 4<<10 {
		t.Errorf("a get of %d bytes read %d: %v", len(value), got, err)
	}
}

// blockBytesRead returns how much the work reads from table files.
func blockBytesRead(work func()) uint64 {
	runtime.LockOSThread() // RocksDB counts per thread
	defer runtime.UnlockOSThread()
	grocksdb.SetPerfLevel(grocksdb.KEnableCount)
	counters := grocksdb.NewPerfContext()
	defer counters.Destroy()
	counters.Reset()
	work()
	const blockReadBytes = 3 // rocksdb_block_read_byte
	return counters.Metric(blockReadBytes)
}

// BenchmarkRandomReads reports the CPU time of a get from 16 shards, with the block
// caches of stores of 512 MiB, 1 GiB and 4 GiB.
func BenchmarkRandomReads(b *testing.B) {
	for _, mib := range []int{48, 256, 1024} {
		b.Run(fmt.Sprintf("cache=%dMiB", mib), func(b *testing.B) { benchmarkReads(b, mib<<20) })
	}
}

func benchmarkReads(b *testing.B, cacheBytes int) {
	d := newDataset(b, b.TempDir(), 16, *benchKeys/16, cacheBytes)
	e := d.open(b, cacheBytes)
	defer closed(b, e)
	d.eachTable(b, readAll)
	d.read(b, e, 500_000, present) // fills the caches
	for _, from := range []string{"memory", "disk"} {
		b.Run(from, func(b *testing.B) {
			const reads = 1000
			var cpu time.Duration
			for b.Loop() {
				if from == "disk" {
					d.eachTable(b, evict)
				}
				cpu += threadCPU(b, func() { d.read(b, e, reads, present) })
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(cpu.Microseconds())/float64(b.N*reads), "cpu-us/get")
		})
	}
}

// dataset is a store with the levels that random writes leave, built from sorted tables.
type dataset struct {
	dir    string
	spaces []engine.Space
	keys   int // per space
}

// Keys with even numbers exist.
const present, absent = 0, 1

func newDataset(t testing.TB, dir string, spaces, keys, cacheBytes int) *dataset {
	d := &dataset{dir: dir, keys: keys}
	e := d.open(t, cacheBytes)
	defer closed(t, e)
	for range spaces {
		s, err := e.CreateSpace()
		check(t, err)
		d.spaces = append(d.spaces, s)
		for _, run := range [][2]int{{0, 88}, {88, 96}, {96, 98}, {98, 100}} {
			d.ingest(t, e, s, run[0], run[1])
		}
	}
	return d
}

func (d *dataset) open(t testing.TB, cacheBytes int) *Engine {
	e, err := openWithoutLoops(Config{Dir: d.dir, SpareFamilies: 1, BlockCacheBytes: uint64(cacheBytes)})
	check(t, err)
	return e
}

// ingest adds a sorted run that holds the keys from <= i < to of every hundred.
func (d *dataset) ingest(t testing.TB, e *Engine, s engine.Space, from, to int) {
	in, err := e.Import()
	check(t, err)
	defer in.Abort()
	key, value, random := make([]byte, 16), make([]byte, 100), rand.NewChaCha8([32]byte{})
	for i := range d.keys {
		if i%100 < from || i%100 >= to {
			continue
		}
		random.Read(value)
		if err := in.Add(digits(key, 2*i), value); err != nil {
			t.Fatal(err)
		}
	}
	ingestOver(t, e.spaces[s], in.(*importer))
}

// read gets n random keys that are all present or all absent.
func (d *dataset) read(t testing.TB, e *Engine, n, parity int) {
	keys := [][]byte{make([]byte, 16)}
	for i := range n {
		digits(keys[0], 2*rand.IntN(d.keys)+parity)
		found := false
		err := e.spaces[d.spaces[i%len(d.spaces)]].GetMany(keys, func(_ int, _ []byte, ok bool) { found = ok })
		if err != nil || found != (parity == present) {
			t.Fatalf("safety violation: key %s: found %v, %v", keys[0], found, err)
		}
	}
}

// digits fills key with n in decimal.
func digits(key []byte, n int) []byte {
	for i := len(key) - 1; i >= 0; i-- {
		key[i], n = '0'+byte(n%10), n/10
	}
	return key
}

func (d *dataset) eachTable(t testing.TB, do func(*os.File) error) {
	tables, err := filepath.Glob(filepath.Join(d.dir, "*.sst"))
	check(t, err)
	for _, table := range tables {
		f, err := os.Open(table)
		check(t, err)
		check(t, do(f))
		check(t, f.Close())
	}
}

// readAll brings a file into the page cache, and evict drops it.
func readAll(f *os.File) error {
	_, err := io.Copy(io.Discard, f)
	return err
}

func evict(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }

func threadCPU(t testing.TB, work func()) time.Duration {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var before, after unix.Timespec
	check(t, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &before))
	work()
	check(t, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &after))
	return time.Duration(after.Nano() - before.Nano())
}
