package rocks

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

// withHeldRun returns a space with the live keys from 0 to 100 and from runKeys to 2*runKeys. A snapshot of the same
// space sees the keys between them too, so no compaction can remove their tombstones.
func withHeldRun(t *testing.T) (*Engine, *family, engine.FixedView) {
	e, f := withSpace(t)
	putKeys(t, f, between(0, 2*runKeys))
	flushed(t, f)
	held, err := e.FixedView(f.space)
	check(t, err)
	t.Cleanup(held.Release)
	deleteKeys(t, f, between(100, runKeys))
	return e, f, held
}

func learn(e *Engine) {
	e.learning = budget{}
	e.compactTombstones(&budget{})
}

// keysOf reads a range forwards and backwards, which must agree.
func keysOf(t *testing.T, from engine.FixedView, lower, upper []byte) (keys [][]byte) {
	t.Helper()
	it, err := from.Iterate(lower, upper)
	check(t, err)
	defer it.Close()
	it.OnProgress(func(at []byte) error {
		if bytes.Compare(at, lower) < 0 || bytes.Compare(at, upper) > 0 {
			t.Errorf("progress at %q, outside %q to %q", at, lower, upper)
		}
		return nil
	})
	for ok := it.First(); ok; ok = it.Next() {
		keys = append(keys, bytes.Clone(it.Key()))
	}
	check(t, it.Err())
	n := len(keys)
	for ok := it.Last(); ok; ok = it.Prev() {
		if n--; n < 0 || !bytes.Equal(it.Key(), keys[n]) {
			t.Fatalf("only the backward read finds %q", it.Key())
		}
	}
	if n > 0 || it.Err() != nil {
		t.Fatalf("the backward read misses %d keys: %v", n, it.Err())
	}
	return keys
}

func wantLive(t *testing.T, from engine.FixedView, first, end int, want [][]byte) {
	t.Helper()
	if got := keysOf(t, from, dataKey(first), dataKey(end)); !slices.EqualFunc(got, want, bytes.Equal) {
		t.Fatalf("%d keys from %d to %d, want %d", len(got), first, end, len(want))
	}
}

func TestAQueueBesideASnapshotStepsOverFewTombstones(t *testing.T) {
	e, f, held := withHeldRun(t)
	meter := newWorkMeter(t)
	wantCheap := func(from engine.FixedView, head int) {
		t.Helper()
		meter.lap()
		wantLive(t, from, 99, head+1, [][]byte{dataKey(99), dataKey(head)})
		if n := meter.lap().tombstones; n > 6*maxSkipped {
			t.Errorf("with the head at %d, two reads step over %d tombstones", head, n)
		}
	}
	for head := runKeys; head < 2*runKeys; head += runKeys / 2 {
		learn(e)
		wantCheap(f, head)
		later, err := e.FixedView(f.space)
		check(t, err)
		wantCheap(later, head)
		later.Release()
		deleteKeys(t, f, between(head, head+runKeys/2))
	}
	wantLive(t, held, 0, 2*runKeys, between(0, 2*runKeys))
}

func TestAKeyThatIsPutIntoAnEmptyRangeIsFound(t *testing.T) {
	e, f, _ := withHeldRun(t)
	learn(e)
	r := f.empty.current.Load().ranges[0]
	before, err := e.FixedView(f.space)
	check(t, err)
	defer before.Release()
	added := [][]byte{r.start, dataKey(runKeys / 3), dataKey(runKeys / 2), r.limit}
	putKeys(t, f, added)
	wantLive(t, f, 100, runKeys, added)
	wantLive(t, before, 100, runKeys, nil)
}

func TestACandidateWithALiveKeyIsRejected(t *testing.T) {
	key := dataKey(runKeys / 2)
	// Each case puts the key at another step of the learning, and returns whether the check found the range empty.
	for when, steps := range map[string]func(*testing.T, *family, *emptyRange) bool{
		"before the proposal": func(t *testing.T, f *family, r *emptyRange) bool {
			putKeys(t, f, [][]byte{key})
			f.empty.propose(r)
			return f.checkEmpty(r)
		},
		"by a commit that has missed the proposal": func(t *testing.T, f *family, r *emptyRange) bool {
			f.kept.beginCommit()
			defer f.kept.endCommit()
			f.empty.propose(r)
			defer func() { check(t, f.engine.db.PutCF(f.engine.options.write, f.handle, key, nil)) }()
			return f.checkEmpty(r)
		},
		"after the check": func(t *testing.T, f *family, r *emptyRange) bool {
			f.empty.propose(r)
			defer putKeys(t, f, [][]byte{key})
			return f.checkEmpty(r)
		},
	} {
		t.Run(when, func(t *testing.T) {
			_, f, _ := withHeldRun(t)
			r := f.deadEntriesAround(key)
			f.empty.settle(&r, steps(t, f, &r))
			wantLive(t, f, 100, runKeys, [][]byte{key})
		})
	}
}

func TestAViewThatIsFixedDuringAChangeUsesNoEmptyRange(t *testing.T) {
	e, f, _ := withHeldRun(t)
	key := dataKey(runKeys / 2)
	if f.empty.during(func() { learn(e) }).find(key) != nil {
		t.Error("the view may be older than the range")
	}
	if f.empty.during(func() { putKeys(t, f, [][]byte{key}) }).find(key) != nil {
		t.Error("the view may have a key in the range")
	}
}

func TestReadsAgreeWithAModelWhileEmptyRangesChange(t *testing.T) {
	e, f, _ := withHeldRun(t)
	live := make([]bool, 2*runKeys)
	for i := range live {
		live[i] = i < 100 || i >= runKeys
	}
	var learner sync.WaitGroup
	defer learner.Wait()
	for range 150 {
		learner.Wait()
		learner.Go(func() { learn(e) })
		first := rand.IntN(len(live))
		end, write, put := min(len(live), first+rand.IntN(runKeys/2)), deleteKeys, rand.IntN(3) > 0
		if put {
			end, write = min(end, first+3), putKeys
		}
		write(t, f, between(first, end))
		for i := first; i < end; i++ {
			live[i] = put
		}
		first, end = rand.IntN(first+1), end+rand.IntN(len(live)-end+1)
		var want [][]byte
		for i := first; i < end; i++ {
			if live[i] {
				want = append(want, dataKey(i))
			}
		}
		wantLive(t, f, first, end, want)
	}
}
