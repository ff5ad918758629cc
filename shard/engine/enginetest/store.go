package enginetest

import (
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/shard/engine"
)

// tester holds the methods that the test helpers need. *testing.T, *testing.B and *rapid.T all implement it.
type tester interface {
	Helper()
	Fatalf(format string, args ...any)
	Errorf(format string, args ...any)
}

// store is an engine under test, with short methods that keep the tests readable.
type store struct {
	opener Opener
	engine engine.Engine // nil while closed
}

func (s *store) open(t tester) {
	t.Helper()
	e, err := s.opener.Open()
	no(t, err, "open")
	s.engine = e
}

func (s *store) close(t tester) {
	t.Helper()
	if s.engine != nil {
		no(t, s.engine.Close(), "close")
		s.engine = nil
	}
}

func (s *store) reopen(t tester) {
	t.Helper()
	s.close(t)
	s.open(t)
}

func (s *store) create(t tester) engine.Space {
	t.Helper()
	sp, err := s.engine.CreateSpace()
	no(t, err, "create a space")
	return sp
}

func (s *store) drop(t tester, sp engine.Space) {
	t.Helper()
	no(t, s.engine.DropSpace(sp), "drop space %d", sp)
}

func (s *store) view(t tester, sp engine.Space) engine.View {
	t.Helper()
	v, err := s.engine.View(sp)
	no(t, err, "view space %d", sp)
	return v
}

// write commits a script of writes to one space. In the script, "k=v" puts a key and "-k" deletes a key.
func (s *store) write(t tester, sp engine.Space, script string) {
	t.Helper()
	no(t, s.try(sp, script), "commit %q to space %d", script, sp)
}

func (s *store) try(sp engine.Space, script string) error {
	b := s.engine.NewBatch()
	defer b.Release()
	for _, word := range strings.Fields(script) {
		if key, gone := strings.CutPrefix(word, "-"); gone {
			b.Delete(sp, []byte(key))
			continue
		}
		key, value, _ := strings.Cut(word, "=")
		b.Put(sp, []byte(key), []byte(value))
	}
	return s.engine.Commit(b, false)
}

// has checks that the space holds exactly the keys and values in "want", which has the form "a=1 b=2".
func (s *store) has(t tester, sp engine.Space, want string) {
	t.Helper()
	v := s.view(t, sp)
	defer v.Release()
	if got := dump(t, v); got != want {
		t.Fatalf("space %d holds %q, want %q", sp, got, want)
	}
}

// dump returns all keys and values of a view or fixed view, in the form "a=1 b=2".
func dump(t tester, v engine.FixedView) string {
	t.Helper()
	it, err := v.Iterate(nil, nil)
	no(t, err, "iterate")
	defer it.Close()
	var pairs []string
	for ok := it.First(); ok; ok = it.Next() {
		pairs = append(pairs, fmt.Sprintf("%s=%s", it.Key(), it.Value()))
	}
	no(t, it.Err(), "iterate")
	return strings.Join(pairs, " ")
}

// get returns what the view holds under the key, or "none".
func get(t tester, v engine.View, key string) string {
	t.Helper()
	value, ok, err := v.Get([]byte(key))
	no(t, err, "get %s", key)
	if !ok {
		return "none"
	}
	return string(value)
}

// no fails the test if there is an error.
func no(t tester, err error, doing string, args ...any) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", fmt.Sprintf(doing, args...), err)
	}
}

func equal[T comparable](t tester, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}
