package rocks

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

// partitionedKeys fill three tables with several index partitions each.
const partitionedKeys = 90

func TestADamagedIndexOrFilterPartitionHidesNoKey(t *testing.T) {
	e := opened(t, Config{Dir: t.TempDir(), SpareFamilies: 1, BlockCacheBytes: 8 << 20})
	defer closed(t, e)
	in, err := e.Import()
	check(t, err)
	for i := range partitionedKeys {
		check(t, in.Add(longKey(i), blockValue(i)))
		if (i+1)%(partitionedKeys/3) == 0 {
			check(t, in.(*importer).end())
		}
	}
	s, err := in.Finish()
	check(t, err)
	e.options.cache.SetCapacity(0) // each read goes to the file

	last := blockValue(2*partitionedKeys/3 - 1) // of the middle table; filter and index follow it
	path, data := tableWith(t, e.config.Dir, last)
	table, err := os.OpenFile(path, os.O_WRONLY, 0)
	check(t, err)
	defer table.Close()
	write := func(at int, b byte) {
		_, err := table.WriteAt([]byte{b}, int64(at))
		check(t, err)
	}
	hitPartition := false
	for at := bytes.Index(data, last) + len(last); at < len(data); at += 61 {
		write(at, ^data[at])
		failed := failedGets(t, e.spaces[s])
		hitPartition = hitPartition || (1 < failed && failed < partitionedKeys/3)
		scansSkipNothing(t, e.spaces[s])
		write(at, data[at])
	}
	if !hitPartition {
		t.Error("no damage hit one of several index partitions")
	}
}

func tableWith(t *testing.T, dir string, value []byte) (path string, data []byte) {
	tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	check(t, err)
	for _, path := range tables {
		data, err := os.ReadFile(path)
		check(t, err)
		if bytes.Contains(data, value) {
			return path, data
		}
	}
	t.Fatal("no table holds the value")
	return "", nil
}

var longPrefix = blockValue(255)[:500]

func longKey(i int) []byte { return append(bytes.Clone(longPrefix), byte(i)) }

func failedGets(t *testing.T, f *family) (failed int) {
	for i := range partitionedKeys {
		if _, ok, err := f.Get(longKey(i)); errors.Is(err, engine.ErrDamaged) {
			failed++
		} else if !ok {
			t.Fatalf("key %d is missing, with error %v", i, err)
		}
	}
	return failed
}

func scansSkipNothing(t *testing.T, f *family) {
	it := newIterator(f, longKey(0), longKey(partitionedKeys))
	defer it.Close()
	walk := func(ok bool, next func() bool, at, step int) {
		for ; ok; ok = next() {
			if !bytes.Equal(it.Key(), longKey(at)) {
				t.Fatalf("a scan in direction %d skipped key %d", step, at)
			}
			at += step
		}
		if 0 <= at && at < partitionedKeys && !errors.Is(it.Err(), engine.ErrDamaged) {
			t.Fatalf("a scan in direction %d ended before key %d with %v", step, at, it.Err())
		}
	}
	walk(it.First(), it.Next, 0, 1)
	walk(it.Last(), it.Prev, partitionedKeys-1, -1)
	walk(it.SeekGE(longKey(partitionedKeys/2)), it.Next, partitionedKeys/2, 1)
	walk(it.SeekLT(longKey(partitionedKeys/2)), it.Prev, partitionedKeys/2-1, -1)
}
