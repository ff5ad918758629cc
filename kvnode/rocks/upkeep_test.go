package rocks

import (
	"errors"
	"slices"
	"testing"
	"time"
)

func TestWorkBeyondTheBudgetWaits(t *testing.T) {
	e, f := withSpace(t)
	putKeys(t, f, between(0, 2*maxSample))
	deleteKeys(t, f, between(1, 2*maxSample))
	var spent budget
	spent.spend(time.Now().Add(-time.Hour))
	for range 2 {
		e.compactTombstones(&spent)
		e.countKeys(&spent)
	}
	if e.runsCompacted.Load() > 0 || f.keys.sample.shift == 0 {
		t.Fatal("the loops worked without a budget")
	}
	runUpkeep(e)
	wantTombstones(t, f, 0)
	wantKeys(t, f, 1, 0)
}

func TestAFullDiskPostponesCompactionsAndChangesOfFamilies(t *testing.T) {
	e, f := withSpace(t)
	check(t, e.DropSpace(created(t, e)))
	deleteKeys(t, f, between(0, 5*longRun))
	usual := e.config
	e.config.measure = largeDiskWith(1 << 20)
	runUpkeep(e)
	wantTombstones(t, f, 5*longRun)
	if _, err := e.CreateSpace(); !errors.Is(err, ErrDiskFull) {
		t.Errorf("creating a family: %v, want ErrDiskFull", err)
	}
	if check(t, e.refillOrRemove()); len(e.pendingDrop) != 1 || len(e.spares) != 0 {
		t.Errorf("%d pending drops and %d spares, want 1 and 0", len(e.pendingDrop), len(e.spares))
	}
	e.config = usual
	created(t, e)
	runUpkeep(e)
	wantTombstones(t, f, 0)
}

func TestCloseDoesNotCollideWithUpkeep(t *testing.T) {
	c := dataConfig(t)
	e := opened(t, c)
	s := created(t, e)
	for range 3 {
		f := e.spaces[s]
		deleteKeys(t, f, between(0, 5*longRun))
		e.startUpkeep()
		for f.tombstones.deleting.Load() { // until the loop holds the family
			time.Sleep(100 * time.Microsecond)
		}
		e = reopened(t, e, c)
	}
	closed(t, e)
}

func dataConfig(t testing.TB) Config {
	return Config{Dir: t.TempDir(), SpareFamilies: 1, DataLower: []byte("d"), DataUpper: []byte("e")}
}

// withSpace returns an engine whose loops do not run, and its one space.
func withSpace(t testing.TB) (*Engine, *family) {
	e, err := openWithoutLoops(dataConfig(t))
	check(t, err)
	t.Cleanup(func() { check(t, e.Close()) })
	s, err := e.CreateSpace()
	check(t, err)
	return e, e.spaces[s]
}

// runUpkeep does what the loops do in some seconds without writes.
func runUpkeep(e *Engine) {
	e.eachSpace(func(f *family) {
		for e.countKeys(&budget{}); f.keys.scan != nil && f.keys.scan.retryAt.IsZero(); {
			e.countKeys(&budget{})
		}
	})
	for range 3 {
		e.compactTombstones(&budget{})
	}
}

func between(from, to int) (keys [][]byte) {
	for i := from; i < to; i++ {
		keys = append(keys, dataKey(i))
	}
	return keys
}

func putKeys(t testing.TB, f *family, keys [][]byte) {
	commitEach(t, f, keys, func(b *batch, key []byte) { b.Put(f.space, key, key) })
}

func deleteKeys(t testing.TB, f *family, keys [][]byte) {
	commitEach(t, f, keys, func(b *batch, key []byte) { b.Delete(f.space, key) })
}

// commitEach adds a state record to each batch, as a shard does.
func commitEach(t testing.TB, f *family, keys [][]byte, write func(*batch, []byte)) {
	b := newBatch(f.engine)
	defer b.Release()
	for chunk := range slices.Chunk(keys, 256) {
		for _, key := range chunk {
			write(b, key)
		}
		b.Put(f.space, []byte("ms"), nil)
		check(t, f.engine.Commit(b, false))
		b.Reset()
	}
}
