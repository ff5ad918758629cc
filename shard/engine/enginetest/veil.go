package enginetest

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

func hiddenWrites(t *testing.T, s *store) {
	sp, other := s.create(t), s.create(t)
	s.write(t, sp, "a=1 b=2")
	v := s.view(t, sp)
	defer v.Release()
	abc := [][]byte{[]byte("a"), []byte("b"), []byte("c")}
	shows := func(want, wantValues string) {
		t.Helper()
		s.has(t, sp, want)
		equal(t, "Get", get(t, v, "a")+" "+get(t, v, "b")+" "+get(t, v, "c"), wantValues)
		values := [3]any{"none", "none", "none"}
		note := func(i int, value []byte, ok bool) {
			if values[i] = "none"; ok {
				values[i] = string(value)
			}
		}
		no(t, v.GetMany(abc, note), "get many")
		equal(t, "GetMany", fmt.Sprintf("%s %s %s", values[:]...), wantValues)
		if err := v.GetCached(abc, note); !errors.Is(err, engine.ErrNotCached) {
			no(t, err, "get cached")
		}
		equal(t, "GetCached", fmt.Sprintf("%s %s %s", values[:]...), wantValues)
		fixed, err := s.engine.FixedView(sp)
		no(t, err, "take a snapshot")
		defer fixed.Release()
		equal(t, "a new snapshot", dump(t, fixed), want)
	}
	shows("a=1 b=2", "1 2 none")

	veil, err := s.engine.Hide(sp)
	no(t, err, "hide")
	s.write(t, sp, "-a b=3")
	s.write(t, other, "x=1")
	s.write(t, sp, "c=4")
	shows("a=1 b=2", "1 2 none")
	s.has(t, other, "x=1")
	export, err := v.Export()
	no(t, err, "export")
	defer export.Close()

	veil.Lift()
	shows("b=3 c=4", "none 3 4")
	equal(t, "an export from before begins with the deleted key", export.First() && string(export.Key()) == "a", true)
}

// hiddenUnderReaders writes "a" and then "b" under each veil, so a reader that finds "a" ahead has seen a hidden write.
func hiddenUnderReaders(t *testing.T, s *store) {
	sp := s.create(t)
	s.write(t, sp, "a=0000 b=0000")
	v := s.view(t, sp)
	defer v.Release()
	var done atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer done.Store(true)
	readers.Go(func() {
		for !done.Load() {
			var many [2]string
			err := v.GetMany([][]byte{[]byte("a"), []byte("b")}, func(i int, value []byte, _ bool) { many[i] = string(value) })
			if all := dump(t, v); err != nil || many[0] > many[1] || get(t, v, "a") > get(t, v, "b") || all[2:6] != all[9:] {
				t.Errorf("a reader has seen a hidden write; it read %q and %q (%v)", many, all, err)
				return
			}
		}
	})
	for i := range 2000 {
		veil, err := s.engine.Hide(sp)
		no(t, err, "hide")
		s.write(t, sp, fmt.Sprintf("a=%04d", i))
		s.write(t, sp, fmt.Sprintf("b=%04d", i))
		veil.Lift()
	}
}
