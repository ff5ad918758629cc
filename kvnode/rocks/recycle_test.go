package rocks

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/engine"
)

// A dropped space disappears at once, with or without a restart. Its family is reused and
// contains none of the old keys.
func TestFamiliesOfDroppedSpacesAreReusedEmpty(t *testing.T) {
	c := Config{Dir: t.TempDir(), SpareFamilies: 3}
	e := opened(t, c)
	first, second, kept := created(t, e), created(t, e), created(t, e)
	fill(t, e, first, second, kept)
	used := []uint32{e.spaces[first].number, e.spaces[second].number}
	for _, s := range []engine.Space{second, first} {
		if err := e.DropSpace(s); err != nil {
			t.Fatal(err)
		}
		if err := e.DropSpace(s); !errors.Is(err, engine.ErrNoSpace) {
			t.Fatalf("space %d is dropped again: %v", s, err)
		}
	}
	for range 2 {
		if got := e.Spaces(); !slices.Equal(got, []engine.Space{engine.Local, kept}) {
			t.Fatalf("spaces %v, want %d alone", got, kept)
		}
		if _, err := e.View(first); !errors.Is(err, engine.ErrNoSpace) {
			t.Fatalf("view of a dropped space: %v", err)
		}
		e = reopened(t, e, c)
	}
	recycleAll(t, e) // though the start has made as many spares as are wanted
	for _, number := range used {
		if !slices.Contains(numbers(e.spares), number) {
			t.Errorf("family %d is no spare: %v", number, numbers(e.spares))
		}
	}
	for range len(e.spares) {
		s := created(t, e)
		f := e.spaces[s]
		if s <= kept {
			t.Errorf("space %d was there before", s)
		}
		if key, ok, err := f.lastKey(); ok || err != nil {
			t.Errorf("space %d in family %d begins with %q, %v", s, f.number, key, err)
		}
		if bytes := f.property("rocksdb.total-sst-files-size"); bytes > 0 {
			t.Errorf("family %d begins with %d bytes of files", f.number, bytes)
		}
		fill(t, e, s)
	}
	before := e.Spaces()
	e = reopened(t, e, c)
	defer closed(t, e)
	if got := e.Spaces(); !slices.Equal(got, before) {
		t.Errorf("spaces %v, want %v", got, before)
	}
}

func TestAnImportMeetsNoTombstone(t *testing.T) {
	for _, leftIn := range []string{"a dropped space", "a spare of release 0.2"} {
		c := Config{Dir: t.TempDir(), SpareFamilies: 1}
		e := opened(t, c)
		check(t, e.db.DeleteCF(e.options.write, e.spares[0].handle, []byte("k")))
		if leftIn == "a dropped space" {
			check(t, e.DropSpace(created(t, e)))
		} else {
			e = reopened(t, e, c)
		}
		recycleAll(t, e)
		if len(e.pendingDrop) > 0 {
			t.Errorf("%s was not emptied", leftIn)
		}
		for range len(e.spares) {
			before := e.LatestSequence()
			in, err := e.Import()
			check(t, err)
			check(t, in.Add([]byte("k"), nil))
			_, err = in.Finish()
			check(t, err)
			if took := e.LatestSequence() - before; took != 2 {
				t.Errorf("%s: the import took %d sequence numbers, want the 2 of its mark", leftIn, took)
			}
		}
		closed(t, e)
	}
}

// A number stays used even when no trace of its space remains.
func TestSpaceNumbersAreNeverReused(t *testing.T) {
	c := Config{Dir: t.TempDir(), SpareFamilies: 1}
	e := opened(t, c)
	newest := engine.Local
	for range 3 {
		s := created(t, e)
		if s <= newest {
			t.Fatalf("space %d after %d", s, newest)
		}
		newest = s
		if err := e.DropSpace(s); err != nil {
			t.Fatal(err)
		}
		recycleAll(t, e)
		e = reopened(t, e, c)
	}
	closed(t, e)
}

// A view stays readable after its space is dropped.
func TestFamilyWithAnOpenViewIsNotEmptied(t *testing.T) {
	e := opened(t, Config{Dir: t.TempDir(), SpareFamilies: 1})
	defer closed(t, e)
	s := created(t, e)
	fill(t, e, s)
	view, err := e.View(s)
	if err != nil {
		t.Fatal(err)
	}
	if err := e.DropSpace(s); err != nil {
		t.Fatal(err)
	}
	recycleAll(t, e)
	if _, ok, err := view.Get([]byte("k0")); !ok || err != nil {
		t.Errorf("what the view shows is gone: %v", err)
	}
	view.Release()
	if recycled, err := e.recycle(); !recycled || err != nil {
		t.Errorf("recycle: %v, %v", recycled, err)
	}
}

func TestDroppedSpacesAreEmptiedInTheBackground(t *testing.T) {
	e, err := Open(Config{Dir: t.TempDir(), SpareFamilies: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer closed(t, e)
	if err := e.DropSpace(created(t, e)); err != nil {
		t.Fatal(err)
	}
	waittest.Until(t, "no drop is pending", func() bool {
		e.mu.RLock()
		defer e.mu.RUnlock()
		return len(e.pendingDrop) == 0
	})
}

func TestPendingDropsAreBounded(t *testing.T) {
	e := opened(t, Config{Dir: t.TempDir(), SpareFamilies: 1})
	defer closed(t, e)
	for range maxPendingDrops + 3 {
		if err := e.DropSpace(created(t, e)); err != nil {
			t.Fatal(err)
		}
	}
	if len(e.pendingDrop) != maxPendingDrops {
		t.Errorf("%d drops are pending, want %d", len(e.pendingDrop), maxPendingDrops)
	}
}

// Spares come first: without one, CreateSpace has to wait.
func TestSparesAreRefilledBeforeFamiliesAreRemoved(t *testing.T) {
	e := opened(t, Config{Dir: t.TempDir(), SpareFamilies: 2})
	defer closed(t, e)
	if err := e.DropSpace(created(t, e)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []struct{ spares, pendingDrop int }{{2, 1}, {2, 0}, {2, 0}} {
		if err := e.refillOrRemove(); err != nil {
			t.Fatal(err)
		}
		if len(e.spares) != want.spares || len(e.pendingDrop) != want.pendingDrop {
			t.Errorf("%d spares, %d pending drops, want %v", len(e.spares), len(e.pendingDrop), want)
		}
	}
}

// Emptying a family takes seconds under load. Appliers create and drop spaces, so blocking
// them would stall all their shards.
func TestEmptyingAFamilyDoesNotBlockCreateOrDrop(t *testing.T) {
	c := dataConfig(t)
	begun, resume := make(chan struct{}), make(chan struct{})
	c.SpareFamilies, c.emptying = 3, sync.OnceFunc(func() {
		close(begun)
		<-resume
	})
	e := opened(t, c)
	defer closed(t, e)
	first, other := created(t, e), created(t, e)
	putKeys(t, e.spaces[first], between(0, 10))
	check(t, e.DropSpace(first))
	emptied, changed := make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := e.recycle()
		emptied <- err
	}()
	<-begun
	go func() {
		dropped := e.DropSpace(other)
		_, err := e.CreateSpace()
		changed <- errors.Join(dropped, err)
	}()
	select {
	case err := <-changed:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Error("dropping and creating a space wait until another is emptied")
	}
	close(resume)
	check(t, <-emptied)
}

// During a write stall, removing a family blocks, and later callers queue behind it. The store
// calls Stalled on every tick and must not miss one.
func TestStalledDoesNotBlock(t *testing.T) {
	e := opened(t, Config{Dir: t.TempDir(), SpareFamilies: 1})
	defer closed(t, e)
	if err := e.DropSpace(created(t, e)); err != nil {
		t.Fatal(err)
	}
	e.gate.RLock() // as a commit does that is held back
	removed := make(chan error, 1)
	go func() {
		e.familiesMu.Lock()
		defer e.familiesMu.Unlock()
		removed <- e.removeOne()
	}()
	for e.gate.TryRLock() {
		e.gate.RUnlock()
		time.Sleep(time.Millisecond)
	}
	told := make(chan bool, 1)
	go func() {
		stopped, _ := e.Stalled()
		told <- stopped
	}()
	select {
	case stopped := <-told:
		if !stopped {
			t.Error("writes wait, and it says that they do not")
		}
	case <-time.After(time.Minute):
		t.Error("it does not say")
	}
	e.gate.RUnlock()
	if err := <-removed; err != nil {
		t.Fatal(err)
	}
}

func fill(t *testing.T, e *Engine, spaces ...engine.Space) {
	t.Helper()
	b := e.NewBatch()
	defer b.Release()
	for _, s := range spaces {
		for i := range 100 {
			b.Put(s, fmt.Appendf(nil, "k%d", i), []byte("v"))
		}
	}
	if err := e.Commit(b, false); err != nil {
		t.Fatal(err)
	}
}

func recycleAll(t *testing.T, e *Engine) {
	t.Helper()
	for recycled := true; recycled; {
		var err error
		if recycled, err = e.recycle(); err != nil {
			t.Fatal(err)
		}
	}
}
