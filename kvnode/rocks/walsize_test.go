package rocks

import (
	"errors"
	"testing"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/engine"
)

func largeDiskWith(freeBytes uint64) func(string) (diskspace.Space, error) {
	return func(string) (diskspace.Space, error) {
		return diskspace.Space{CapacityBytes: 1 << 40, FreeBytes: freeBytes}, nil
	}
}

// withLongWAL returns an engine with 72 MiB in log and memtables, a third of it in a dropped space.
func withLongWAL(t *testing.T) *Engine {
	e, err := openWithoutLoops(Config{Dir: t.TempDir(), SpareFamilies: 3, measure: largeDiskWith(1 << 40)})
	check(t, err)
	var s engine.Space
	for range 3 {
		s = created(t, e)
		b := e.NewBatch()
		b.Put(s, dataKey(0), make([]byte, 24<<20))
		check(t, e.Commit(b, false))
		b.Release()
	}
	check(t, e.DropSpace(s))
	return e
}

func TestTheLogShrinksAsTheDiskFills(t *testing.T) {
	e := withLongWAL(t)
	defer closed(t, e)
	for _, free := range []uint64{2 << 30, 32 << 20} { // plenty, and too little for a flush
		e.config.measure = largeDiskWith(free)
		e.fitWALToDisk()
		if e.sumOverSpaces("rocksdb.num-entries-active-mem-table") != 2 {
			t.Fatalf("the engine flushed with %d MiB free", free>>20)
		}
	}
	e.config.measure = largeDiskWith(70 << 20)
	if err := checkRoom(&e.config); !errors.Is(err, ErrDiskFull) {
		t.Errorf("an open without room for the log: %v", err)
	}
	e.config.measure = largeDiskWith(1 << 30)
	e.fitWALToDisk()
	waittest.Until(t, "the log is empty", func() bool { return walBytesIn(e.config.Dir) == 0 })
}

func TestCloseLeavesNoLongLogToReplay(t *testing.T) {
	e := withLongWAL(t)
	closed(t, e)
	if left := walBytesIn(e.config.Dir); left > 0 {
		t.Errorf("%d bytes of log are left", left)
	}
	e = opened(t, e.config)
	defer closed(t, e)
	check(t, e.regressed)
	if _, ok, err := e.spaces[e.Spaces()[1]].Get(dataKey(0)); !ok || e.LogGap() != "" {
		t.Errorf("after a start: key found %v, error %v, gap %q", ok, err, e.LogGap())
	}
}
