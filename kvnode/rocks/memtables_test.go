package rocks

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/engine"
)

func TestSmallWritesDoNotWaitWhileFlushesKeepUp(t *testing.T) {
	const budget, keysPerBatch = 8 << 20, 1000
	e := opened(t, Config{Dir: t.TempDir(), SpareFamilies: 16, DBWriteBufferBytes: budget, FamilyWriteBufferBytes: budget})
	defer closed(t, e)
	var spaces []engine.Space
	for range 16 {
		spaces = append(spaces, created(t, e))
	}
	for i := range 250 {
		putKeys(t, e.spaces[spaces[i%len(spaces)]], between(i*keysPerBatch, (i+1)*keysPerBatch))
		if held := e.sumOverSpaces("rocksdb.cur-size-all-mem-tables"); held > budget*3/2 {
			t.Fatalf("memtables hold %d bytes with a budget of %d, so the next flush delays writes", held, budget)
		}
		waittest.Until(t, "the flush ends", func() bool { return e.sumOverSpaces("rocksdb.num-immutable-mem-table") == 0 })
	}
}

func TestMemtablesStayBoundedWhenWritesOutrunFlushes(t *testing.T) {
	const budget = 4 << 20
	e := opened(t, Config{Dir: t.TempDir(), SpareFamilies: 16, DBWriteBufferBytes: budget, FamilyWriteBufferBytes: budget, flushWait: time.Hour})
	defer closed(t, e)
	var spaces []engine.Space
	for range 16 {
		spaces = append(spaces, created(t, e))
	}
	value := make([]byte, 256<<10)
	rand.Read(value)
	for i := range 160 {
		b := e.NewBatch()
		b.Put(spaces[i%len(spaces)], dataKey(i), value)
		check(t, e.Commit(b, false))
		b.Release()
		if held := e.sumOverSpaces("rocksdb.cur-size-all-mem-tables"); held > 2*budget {
			t.Fatalf("memtables hold %d bytes after %d writes, with a budget of %d", held, i, budget)
		}
	}
}
