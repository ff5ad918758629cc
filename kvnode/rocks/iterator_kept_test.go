package rocks

import (
	"bytes"
	"slices"
	"testing"

	"github.com/linxGnu/grocksdb"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/shard/engine"
)

func iterate(t testing.TB, f *family, lower, upper []byte) engine.Iterator {
	it, err := f.Iterate(lower, upper)
	check(t, err)
	return it
}

// Bounds of many lengths follow each other, over memtables and tables of several blocks.
func TestKeptIteratorsShowTheNewestKeysWithinTheirBounds(t *testing.T) {
	_, f := withSpace(t)
	const keys = 2000
	putKeys(t, f, between(0, keys))
	flushed(t, f)
	deleted := map[int]bool{}
	rapid.Check(t, func(r *rapid.T) {
		if i := rapid.IntRange(0, 8*keys).Draw(r, "deleted"); i%8 == 0 {
			deleted[i/8] = true
			deleteKeys(t, f, between(i/8, i/8+1))
		}
		from := rapid.IntRange(0, keys-1).Draw(r, "from")
		to := min(keys, from+rapid.IntRange(1, 400).Draw(r, "keys"))
		after := func(i int) []byte { // a bound between keys i-1 and i
			if i == 0 {
				return []byte("d")
			}
			return append(dataKey(i-1), make([]byte, rapid.IntRange(1, 40).Draw(r, "padding"))...)
		}
		it := iterate(t, f, after(from), after(to))
		defer it.Close()
		var want, got [][]byte
		for i := from; i < to; i++ {
			if !deleted[i] {
				want = append(want, dataKey(i))
			}
		}
		first, next := it.First, it.Next
		if rapid.Bool().Draw(r, "reverse") {
			first, next = it.Last, it.Prev
			slices.Reverse(want)
		}
		for ok := first(); ok; ok = next() {
			got = append(got, bytes.Clone(it.Key()))
		}
		if it.Err() != nil || !slices.EqualFunc(got, want, bytes.Equal) {
			r.Fatalf("got %q, %v; want %q", got, it.Err(), want)
		}
	})
}

func TestAnIteratorIsKeptUntilTheNextCommit(t *testing.T) {
	e, f := withSpace(t)
	scan := func() *grocksdb.Iterator {
		it := iterate(t, f, []byte("d"), []byte("e"))
		defer it.Close()
		return it.(*lentIterator).walk
	}
	first := scan()
	if scan() != first {
		t.Error("the iterator was not used again")
	}
	b := newBatch(e)
	defer b.Release()
	b.Put(f.space, dataKey(1), nil)
	b.beginCommit()
	if scan() == first || e.kept.Load() != 0 {
		t.Error("an iterator was used again or kept during a commit")
	}
	b.endCommit()
}

func TestKeptIteratorsAreBoundedAndReleased(t *testing.T) {
	e, f := withSpace(t)
	keepMany := func() {
		for range 2 * maxKeptOfFamily {
			defer iterate(t, f, []byte("d"), []byte("e")).Close()
		}
	}
	writeMuch := func() {
		commitEach(t, f, between(0, 1), func(b *batch, key []byte) { b.Put(f.space, key, make([]byte, e.config.DBWriteBufferBytes/8)) })
	}
	for _, release := range []func(){e.expireKept, writeMuch, func() { check(t, e.DropSpace(f.space)) }} {
		keepMany()
		if e.kept.Load() != maxKeptOfFamily {
			t.Fatalf("%d iterators are kept", e.kept.Load())
		}
		release()
		if e.kept.Load() != 0 {
			t.Fatalf("%d iterators remain", e.kept.Load())
		}
	}
}

func TestIteratorsThatHoldLargeBlocksFillTheCache(t *testing.T) {
	config := dataConfig(t)
	config.BlockCacheBytes = 1 << 20
	e, err := openWithoutLoops(config)
	check(t, err)
	defer closed(t, e)
	f := e.spaces[created(t, e)]
	putKeys(t, f, between(0, 1)) // in one block with the next
	commitEach(t, f, between(1, 2), func(b *batch, key []byte) { b.Put(f.space, key, make([]byte, 1<<20)) })
	flushed(t, f)
	for range checkCacheEvery {
		it := iterate(t, f, []byte("d"), []byte("e"))
		it.First()
		it.Close()
	}
	if !e.CacheFull() || e.kept.Load() != 0 {
		t.Errorf("the cache is full: %v; %d iterators are kept", e.CacheFull(), e.kept.Load())
	}
	iterate(t, f, []byte("d"), []byte("e")).Close()
	if e.CacheFull() {
		t.Error("the cache stays full")
	}
}

// BenchmarkShortScan reads two records of a space, as a short scan does in each shard.
func BenchmarkShortScan(b *testing.B) {
	_, f := withSpace(b)
	keys := between(0, 400)
	putKeys(b, f, keys)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		it := iterate(b, f, keys[i*37%399], []byte("e"))
		if !it.First() || len(it.Key()) != len(it.Value()) || !it.Next() || len(it.Key()) == 0 {
			b.Fatal("a record is missing")
		}
		it.Close()
	}
}
