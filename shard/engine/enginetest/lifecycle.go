package enginetest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/shard/engine"
)

func reopenKeeps(t *testing.T, s *store) {
	a, b := s.create(t), s.create(t)
	s.write(t, engine.Local, "l=1")
	s.write(t, a, "k=1 m=1")
	no(t, s.engine.Sync(), "sync")
	s.write(t, a, "k=2 -m")
	s.write(t, b, "k=3")
	s.drop(t, b)
	for range 2 {
		s.reopen(t)
		s.has(t, engine.Local, "l=1")
		s.has(t, a, "k=2")
		if _, err := s.engine.View(b); !errors.Is(err, engine.ErrNoSpace) {
			t.Fatalf("a dropped space came back: %v", err)
		}
	}
}

func closeHeld(t *testing.T, s *store) {
	s.write(t, engine.Local, "a=1")
	v := s.view(t, engine.Local)
	it, err := v.Iterate(nil, nil)
	no(t, err, "iterate")
	b := s.engine.NewBatch()
	for _, let := range []func(){v.Release, it.Close, b.Release} {
		if s.engine.Close() == nil {
			t.Fatalf("closed under a holder")
		}
		s.has(t, engine.Local, "a=1") // the refused Close has left the engine usable
		let()
	}
	s.close(t)
}

func closedSays(t *testing.T, s *store) {
	e, sp := s.engine, s.create(t)
	s.close(t)
	b := e.NewBatch()
	b.Put(sp, []byte("k"), nil)
	_, viewed := e.View(sp)
	_, created := e.CreateSpace()
	for doing, err := range map[string]error{
		"view": viewed, "create": created, "drop": e.DropSpace(sp),
		"commit": e.Commit(b, false), "sync": e.Sync(), "close": e.Close(),
	} {
		if !errors.Is(err, engine.ErrClosed) {
			t.Errorf("%s: %v, want ErrClosed", doing, err)
		}
	}
	b.Release()
	equal(t, "spaces of a closed engine", len(e.Spaces()), 0)
}

// history tracks what the engine should hold after the random operations that a test has run so far.
type history struct {
	store  *store
	spaces map[engine.Space]map[string]string
	dead   []engine.Space
}

// historyModel runs random operations on an engine and on a model, and compares the two.
func historyModel(t *testing.T, s *store) {
	rapid.Check(t, func(rt *rapid.T) {
		h := begin(rt, s)
		rt.Repeat(map[string]func(*rapid.T){
			"create":        h.create,
			"import":        h.take,
			"drop":          h.drop,
			"commit":        h.commit,
			"commit again":  h.commit,
			"commit refuse": h.refuse,
			"reopen": func(rt *rapid.T) {
				if rapid.IntRange(0, 3).Draw(rt, "chance") == 0 {
					s.reopen(rt)
				}
			},
			"": h.check,
		})
	})
}

// begin starts one iteration of rapid.Check, and returns an empty model of the engine's contents. It first empties
// the engine, because all iterations share it.
func begin(t *rapid.T, s *store) *history {
	for _, sp := range s.engine.Spaces()[1:] {
		s.drop(t, sp)
	}
	for _, k := range letters {
		s.write(t, engine.Local, "-"+k)
	}
	return &history{store: s, spaces: map[engine.Space]map[string]string{engine.Local: {}}}
}

var letters = strings.Split("abcdefgh", "")

func (h *history) alive() []engine.Space { return slices.Sorted(maps.Keys(h.spaces)) }

func (h *history) create(t *rapid.T) {
	if len(h.spaces)-1 < h.store.opener.MaxSpaces() {
		h.enter(t, h.store.create(t))
	}
}

// take imports a copy of a space, as a store does when it receives a snapshot.
func (h *history) take(t *rapid.T) {
	if len(h.spaces)-1 >= h.store.opener.MaxSpaces() || rapid.IntRange(0, 3).Draw(t, "chance") > 0 {
		return // imports are slow, so most are skipped
	}
	from := rapid.SampledFrom(h.alive()).Draw(t, "from")
	sp, err := h.store.begin(t, h.pairs(from)).Finish()
	no(t, err, "finish an import")
	h.enter(t, sp)
	maps.Copy(h.spaces[sp], h.spaces[from])
}

func (h *history) enter(t *rapid.T, sp engine.Space) {
	if h.spaces[sp] != nil || slices.Contains(h.dead, sp) {
		t.Fatalf("serial %d was given twice", sp)
	}
	h.spaces[sp] = map[string]string{}
}

func (h *history) drop(t *rapid.T) {
	if len(h.spaces) == 1 {
		return
	}
	sp := rapid.SampledFrom(h.alive()[1:]).Draw(t, "space")
	h.store.drop(t, sp)
	delete(h.spaces, sp)
	h.dead = append(h.dead, sp)
}

func (h *history) commit(t *rapid.T) {
	b := h.store.engine.NewBatch()
	defer b.Release()
	h.fill(t, b, true)
	no(t, h.store.engine.Commit(b, rapid.Bool().Draw(t, "sync")), "commit")
}

func (h *history) refuse(t *rapid.T) {
	if len(h.dead) == 0 {
		return
	}
	b := h.store.engine.NewBatch()
	defer b.Release()
	h.fill(t, b, false)
	b.Delete(rapid.SampledFrom(h.dead).Draw(t, "dead"), []byte("a"))
	h.fill(t, b, false)
	if err := h.store.engine.Commit(b, true); !errors.Is(err, engine.ErrNoSpace) {
		t.Fatalf("commit to a dropped space: %v, want ErrNoSpace", err)
	}
}

// fill adds random writes to the batch. If "counts" is true, it also applies them to h.spaces, the contents that the
// test expects.
func (h *history) fill(t *rapid.T, b engine.Batch, counts bool) {
	for range rapid.IntRange(0, 8).Draw(t, "writes") {
		sp := rapid.SampledFrom(h.alive()).Draw(t, "space")
		key := rapid.SampledFrom(letters).Draw(t, "key")
		if rapid.IntRange(0, 2).Draw(t, "kind") == 0 {
			b.Delete(sp, []byte(key))
			if counts {
				delete(h.spaces[sp], key)
			}
			continue
		}
		value := rapid.SampledFrom(letters).Draw(t, "value")
		b.Put(sp, []byte(key), []byte(value))
		if counts {
			h.spaces[sp][key] = value
		}
	}
}

func (h *history) check(t *rapid.T) {
	if got := h.store.engine.Spaces(); !slices.Equal(got, h.alive()) {
		t.Fatalf("spaces %v, want %v", got, h.alive())
	}
	for _, sp := range h.alive() {
		h.store.has(t, sp, h.pairs(sp))
		h.getAll(t, sp)
	}
}

// pairs returns the keys and values that a space should hold, in the form "a=1 b=2".
func (h *history) pairs(sp engine.Space) string {
	var pairs []string
	for _, k := range slices.Sorted(maps.Keys(h.spaces[sp])) {
		pairs = append(pairs, fmt.Sprintf("%s=%s", k, h.spaces[sp][k]))
	}
	return strings.Join(pairs, " ")
}

// getAll reads all keys from the engine, and compares their values with the expected ones. Every call reads the same
// keys. So if the engine serves an outdated value from a cache, a later call notices.
func (h *history) getAll(t *rapid.T, sp engine.Space) {
	v := h.store.view(t, sp)
	defer v.Release()
	var keys [][]byte
	for _, k := range letters {
		keys = append(keys, []byte(k))
	}
	no(t, v.GetMany(keys, func(i int, value []byte, ok bool) {
		if want, there := h.spaces[sp][letters[i]]; ok != there || string(value) != want {
			t.Errorf("space %d gives %q for %s (found %v), want %q", sp, value, letters[i], ok, want)
		}
	}), "get many")
}
