package rocks

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// The damaged space has one level of three table files, and one key per block.
const (
	keysPerTable = 3
	tableKeys    = 3 * keysPerTable
)

func TestIteratorsEndWithAnErrorAtADamagedBlock(t *testing.T) {
	for bad := range tableKeys {
		t.Run(fmt.Sprint("block ", bad), func(t *testing.T) {
			f := damagedAt(t, bad)
			it, export := newIterator(f, []byte("d"), []byte("e")), newExport(f)
			defer it.Close()
			defer export.Close()
			walk := func(how string, it *iterator, ok bool, at, step int) {
				for next := map[int]func() bool{1: it.Next, -1: it.Prev}[step]; ok; ok = next() {
					if !bytes.Equal(it.Key(), dataKey(at)) || !bytes.Equal(it.Value(), blockValue(at)) {
						t.Errorf("%s: got %q, want %q with its value", how, it.Key(), dataKey(at))
					}
					at += step
				}
				if !errors.Is(it.Err(), engine.ErrDamaged) {
					t.Errorf("%s: ended before key %d with %v, want ErrDamaged", how, at, it.Err())
				}
			}
			for range 2 {
				walk("First", it, it.First(), 0, 1)
				walk("Last", it, it.Last(), tableKeys-1, -1)
				walk("SeekGE", it, it.SeekGE(append(dataKey(bad-1), 0)), bad, 1)
				walk("SeekLT", it, it.SeekLT(dataKey(bad+1)), bad, -1)
				it = export
			}
		})
	}
}

func TestADamagedBlockFailsOnlyItsOwnKeys(t *testing.T) {
	for _, bad := range []int{0, keysPerTable, tableKeys - 1} {
		f := damagedAt(t, bad)
		var keys [][]byte
		var want []int
		for i := range tableKeys + 1 { // the last one does not exist
			if keys = append(keys, dataKey(i)); i != bad {
				want = append(want, i)
			}
		}
		for _, from := range []string{"tables", "hot values"} {
			var got []int
			err := f.GetMany(keys, func(i int, value []byte, ok bool) {
				if got = append(got, i); ok != (i < tableKeys) || (ok && !bytes.Equal(value, blockValue(i))) {
					t.Errorf("from %s: key %d: found %v, %d bytes", from, i, ok, len(value))
				}
			})
			if !slices.Equal(got, want) || !errors.Is(err, engine.ErrDamaged) {
				t.Errorf("from %s: read keys %v with %v, want %v with ErrDamaged", from, got, err, want)
			}
		}
	}
}

// The second round stands for a downgrade and another upgrade.
func TestKeysUnderARangeDeletionDoNotComeBack(t *testing.T) {
	c := Config{Dir: t.TempDir(), SpareFamilies: 2}
	e := opened(t, c)
	defer func() { closed(t, e) }()
	s := created(t, e)
	for range 2 {
		for _, f := range []*family{e.spaces[s], e.spares[0]} {
			check(t, e.db.PutCF(e.options.write, f.handle, []byte("old"), nil))
			flushed(t, f)
			check(t, e.db.DeleteRangeCF(e.options.write, f.handle, nil, []byte("z")))
		}
		check(t, e.db.PutCF(e.options.write, e.spaces[s].handle, []byte("new"), nil))
		e = reopened(t, e, c)
		if got := e.Spaces(); !slices.Equal(got, []engine.Space{engine.Local, s}) {
			t.Fatalf("spaces %v, want the local one and %d", got, s)
		}
		if key, _, err := e.spaces[s].lastKey(); string(key) != "new" || err != nil {
			t.Fatalf("last key %q, %v, want new", key, err)
		}
	}
}

// damagedAt returns a space in which the block of one key has a flipped bit.
func damagedAt(t *testing.T, bad int) *family {
	c := Config{Dir: t.TempDir(), SpareFamilies: 1}
	e := opened(t, c)
	in, err := e.Import()
	check(t, err)
	for i := range tableKeys {
		check(t, in.Add(dataKey(i), blockValue(i)))
		if (i+1)%keysPerTable == 0 {
			check(t, in.(*importer).end())
		}
	}
	s, err := in.Finish()
	check(t, err)
	closed(t, e)
	replaceInTables(t, c.Dir, blockValue(bad), flipped(blockValue(bad)))
	e = opened(t, c)
	t.Cleanup(func() { closed(t, e) })
	return e.spaces[s]
}

func flipped(value []byte) []byte { return append([]byte{value[0] ^ 1}, value[1:]...) }

func replaceInTables(t *testing.T, dir string, from, to []byte) {
	tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	check(t, err)
	for _, table := range tables {
		data, err := os.ReadFile(table)
		check(t, err)
		if bytes.Contains(data, from) {
			check(t, os.WriteFile(table, bytes.Replace(data, from, to, 1), 0o600))
			return
		}
	}
	t.Fatal("no table has the value")
}

func dataKey(i int) []byte { return fmt.Appendf(nil, "d%08d", i) }

// blockValue fills a block and cannot be compressed.
func blockValue(i int) []byte {
	value := make([]byte, 5<<10)
	rand.NewChaCha8([32]byte{byte(i)}).Read(value)
	return value
}

func flushed(t testing.TB, f *family) {
	o := grocksdb.NewDefaultFlushOptions()
	defer o.Destroy()
	check(t, f.engine.db.FlushCF(f.handle, o))
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
