package enginetest

import (
	"errors"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

func newEngine(t *testing.T, s *store) {
	if got := s.engine.Spaces(); !slices.Equal(got, []engine.Space{engine.Local}) {
		t.Fatalf("spaces %v, want only the local one", got)
	}
	s.has(t, engine.Local, "")
}

func serialsNeverReturn(t *testing.T, s *store) {
	var given []engine.Space
	fresh := func() engine.Space {
		t.Helper()
		sp := s.create(t)
		if slices.Contains(given, sp) || sp == engine.Local {
			t.Fatalf("serial %d was given twice: %v", sp, given)
		}
		given = append(given, sp)
		return sp
	}
	a, b, c := fresh(), fresh(), fresh()
	// Drop the space with the highest number, and restart. This catches an engine that derives the next number from
	// the remaining spaces, and would thus reuse the dropped number.
	s.drop(t, c)
	s.reopen(t)
	d := fresh()
	s.drop(t, d)
	e := fresh()
	s.drop(t, b)
	s.reopen(t)
	for range 6 { // use up any spare spaces that the engine has created in advance
		s.drop(t, fresh())
	}
	s.reopen(t)
	f := fresh()

	want := []engine.Space{engine.Local, a, e, f}
	slices.Sort(want)
	if got := s.engine.Spaces(); !slices.Equal(got, want) {
		t.Fatalf("spaces %v, want %v", got, want)
	}
}

func spaceLimit(t *testing.T, s *store) {
	var last engine.Space
	for range s.opener.MaxSpaces() {
		last = s.create(t)
	}
	for range 2 {
		if _, err := s.engine.CreateSpace(); !errors.Is(err, engine.ErrSpaceLimit) {
			t.Fatalf("one space too many: %v, want ErrSpaceLimit", err)
		}
		s.reopen(t)
	}
	// An import is exempt from the limit on spaces, because it replaces another space.
	imported, err := s.begin(t, "a=1").Finish()
	if err != nil {
		t.Fatalf("an import beside as many spaces as there may be: %v", err)
	}
	s.drop(t, last)
	s.drop(t, imported)
	s.write(t, s.create(t), "a=1")
}

func spacesApart(t *testing.T, s *store) {
	a, b := s.create(t), s.create(t)
	s.write(t, a, "k=a")
	s.write(t, b, "k=b")
	s.write(t, engine.Local, "k=local")
	s.write(t, b, "-k")
	s.has(t, a, "k=a")
	s.has(t, b, "")
	s.has(t, engine.Local, "k=local")
	s.drop(t, b)
	s.has(t, s.create(t), "")
	s.has(t, a, "k=a")
}

func unknownSpace(t *testing.T, s *store) {
	const nowhere = engine.Space(4711)
	if _, err := s.engine.View(nowhere); !errors.Is(err, engine.ErrNoSpace) {
		t.Fatalf("view: %v, want ErrNoSpace", err)
	}
	if err := s.engine.DropSpace(nowhere); !errors.Is(err, engine.ErrNoSpace) {
		t.Fatalf("drop: %v, want ErrNoSpace", err)
	}
	if err := s.engine.DropSpace(engine.Local); err == nil {
		t.Fatalf("the local space was dropped")
	}
	gone := s.create(t)
	s.drop(t, gone)
	if err := s.engine.DropSpace(gone); !errors.Is(err, engine.ErrNoSpace) {
		t.Fatalf("second drop: %v, want ErrNoSpace", err)
	}
	if _, err := s.engine.View(gone); !errors.Is(err, engine.ErrNoSpace) {
		t.Fatalf("view of a dropped space: %v, want ErrNoSpace", err)
	}
	s.write(t, engine.Local, "still=writable")
}
