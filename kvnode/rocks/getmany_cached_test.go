package rocks

import (
	"bytes"
	"errors"
	"testing"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// A block that is not cached must look neither like a missing key nor like an older value.
func TestACachedReadIsRightOrFails(t *testing.T) {
	const n = 400
	e := opened(t, Config{Dir: t.TempDir()})
	defer closed(t, e)
	v, err := e.View(engine.Local)
	check(t, err)
	defer v.Release()
	f := v.(*family)
	for version := range 2 {
		b := e.NewBatch()
		for i := range n {
			b.Put(engine.Local, dataKey(i), blockValue(i+version))
		}
		check(t, e.Commit(b, false))
		b.Release()
		flushed(t, f)
	}
	countCached := func() (cached int) {
		e.hot.values.Reset()
		for i := range n {
			err := f.GetCached([][]byte{dataKey(i)}, func(_ int, value []byte, ok bool) {
				cached++
				if !bytes.Equal(value, blockValue(i+1)) {
					t.Fatalf("key %d exists: %t, with %d wrong bytes", i, ok, len(value))
				}
			})
			if !errors.Is(err, engine.ErrNotCached) {
				check(t, err)
			}
		}
		return cached
	}
	for range 2 { // the indexes of level 0 are pinned, and those of the last level are not
		capacity := e.options.cache.GetCapacity()
		e.options.cache.SetCapacity(0)
		e.options.cache.SetCapacity(capacity)
		if cached := countCached(); cached != 0 {
			t.Errorf("%d keys were read with an empty cache", cached)
		}
		for i := range n {
			_, _, err := f.Get(dataKey(i))
			check(t, err)
		}
		if cached := countCached(); cached != n {
			t.Errorf("%d of %d keys were read from a full cache", cached, n)
		}
		f.compact(grocksdb.Range{}, grocksdb.KForce)
	}
}
