package enginetest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

// begin starts an import and adds the pairs of a script such as "a=1 b=2".
func (s *store) begin(t tester, script string) engine.Importer {
	t.Helper()
	i, err := s.engine.Import()
	no(t, err, "begin an import")
	for _, word := range strings.Fields(script) {
		key, value, _ := strings.Cut(word, "=")
		no(t, i.Add([]byte(key), []byte(value)), "import %s", key)
	}
	return i
}

func exportMoment(t *testing.T, s *store) {
	sp := s.create(t)
	s.write(t, sp, "a=1 b=2")
	v := s.view(t, sp)
	it, err := v.Export()
	no(t, err, "export")
	s.write(t, sp, "-a b=3 c=4")
	s.drop(t, sp)
	v.Release()
	var pairs []string
	for ok := it.First(); ok; ok = it.Next() {
		pairs = append(pairs, fmt.Sprintf("%s=%s", it.Key(), it.Value()))
	}
	no(t, it.Err(), "export")
	equal(t, "the export", strings.Join(pairs, " "), "a=1 b=2")
	it.Close()
}

// fixedViewMoment checks that a fixed view keeps its content while spaces are written, imported and dropped. A backup
// relies on this, because shards may split or move while it holds a fixed view.
func fixedViewMoment(t *testing.T, s *store) {
	sp := s.create(t)
	s.write(t, sp, "a=1 b=2")
	fixed, err := s.engine.FixedView(sp)
	no(t, err, "take a snapshot")
	defer fixed.Release()
	s.write(t, sp, "-a b=3 c=4")
	equal(t, "the snapshot after writes", dump(t, fixed), "a=1 b=2")
	imported, err := s.begin(t, "x=1").Finish()
	no(t, err, "import")
	s.has(t, imported, "x=1")
	s.drop(t, sp)
	equal(t, "the snapshot after the drop", dump(t, fixed), "a=1 b=2")
	for key, want := range map[string]string{"a": "1", "b": "2", "c": ""} {
		if value, ok, err := fixed.Get([]byte(key)); err != nil || ok != (want != "") || string(value) != want {
			t.Errorf("the snapshot has %s=%q (found %t, error %v), want %q", key, value, ok, err, want)
		}
	}
}

// importWhole checks that an import is invisible until Finish and complete afterwards. The new space can then be
// written, reopened and dropped like any other.
func importWhole(t *testing.T, s *store) {
	before := s.engine.Spaces()
	i := s.begin(t, "a=1 b= c=3")
	if got := s.engine.Spaces(); !slices.Equal(got, before) {
		t.Fatalf("an import under way shows: spaces %v, want %v", got, before)
	}
	sp, err := i.Finish()
	no(t, err, "finish")
	i.Abort() // Abort has no effect after Finish
	s.has(t, sp, "a=1 b= c=3")
	s.write(t, sp, "a=2 -c d=4")
	s.reopen(t)
	s.has(t, sp, "a=2 b= d=4")
	if other := s.create(t); other == sp {
		t.Fatalf("serial %d was given twice", sp)
	}
	s.drop(t, sp)

	empty, err := s.begin(t, "").Finish()
	no(t, err, "finish an empty import")
	s.has(t, empty, "")
}

func importSorted(t *testing.T, s *store) {
	for _, second := range []string{"b", "a"} {
		i := s.begin(t, "b=1")
		if err := i.Add([]byte(second), nil); !errors.Is(err, engine.ErrNotSorted) {
			t.Fatalf("%s after b: %v, want ErrNotSorted", second, err)
		}
		i.Abort()
	}
}

func importAborted(t *testing.T, s *store) {
	before := s.engine.Spaces()
	s.begin(t, "a=1").Abort()
	s.begin(t, "a=1") // this import is neither finished nor aborted, as in a crash
	s.reopen(t)
	if got := s.engine.Spaces(); !slices.Equal(got, before) {
		t.Fatalf("spaces %v, want %v", got, before)
	}
	sp, err := s.begin(t, "a=2").Finish()
	no(t, err, "finish")
	s.has(t, sp, "a=2")
}

// importCopies checks that a large space is copied unchanged, and can be read and written while the copy is made.
func importCopies(t *testing.T, s *store) {
	from := s.create(t)
	const n = 20_000
	b := s.engine.NewBatch()
	for k := range n {
		b.Put(from, fmt.Appendf(nil, "key%06d", k), []byte(strings.Repeat("v", k%97)))
	}
	no(t, s.engine.Commit(b, false), "fill")
	b.Release()
	v := s.view(t, from)
	want := dump(t, v)
	it, err := v.Export()
	no(t, err, "export")
	i, err := s.engine.Import()
	no(t, err, "import")
	s.write(t, from, "later=1 -key000000")
	for ok := it.First(); ok; ok = it.Next() {
		no(t, i.Add(it.Key(), it.Value()), "copy")
	}
	no(t, it.Err(), "export")
	it.Close()
	v.Release()
	to, err := i.Finish()
	no(t, err, "finish")
	s.has(t, to, want)
}
