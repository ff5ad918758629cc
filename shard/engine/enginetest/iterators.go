package enginetest

import (
	"bytes"
	"errors"
	"fmt"
	"sort"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/shard/engine"
)

func iteratorMoment(t *testing.T, s *store) {
	s.write(t, engine.Local, "a=1 b=1 c=1")
	v := s.view(t, engine.Local)
	defer v.Release()
	it, err := v.Iterate(nil, nil)
	no(t, err, "iterate")
	defer it.Close()
	s.write(t, engine.Local, "a=2 -b d=2")

	var seen []string
	for ok := it.Last(); ok; ok = it.Prev() {
		seen = append(seen, string(it.Key())+string(it.Value()))
	}
	equal(t, "pairs before the commit, backwards", strings.Join(seen, " "), "c1 b1 a1")
	s.has(t, engine.Local, "a=2 c=1 d=2")
}

func iteratorProgress(t *testing.T, s *store) {
	for i := range 2 * engine.MovesPerReport {
		s.write(t, engine.Local, fmt.Sprintf("%02d=1", i))
	}
	v := s.view(t, engine.Local)
	defer v.Release()
	it, err := v.Iterate(nil, nil)
	no(t, err, "iterate")
	defer it.Close()
	stop, seen := errors.New("stop"), 0
	it.OnProgress(func(at []byte) error {
		equal(t, "the reported key", string(at), fmt.Sprintf("%02d", seen))
		return stop
	})
	for ok := it.First(); ok; ok = it.Next() {
		seen++
	}
	equal(t, "keys before the report", seen, engine.MovesPerReport-1)
	equal(t, "stays stopped", !it.Next() && errors.Is(it.Err(), stop), true)
	equal(t, "works after a seek", it.Last() && it.Err() == nil, true)
}

func iteratorHolds(t *testing.T, s *store) {
	s.write(t, engine.Local, "a=1")
	v := s.view(t, engine.Local)
	it, err := v.Iterate(nil, nil)
	no(t, err, "iterate")
	v.Release()
	equal(t, "moves after its view was released", it.First(), true)
	it.Close()
	it.Close() // a second Close must be harmless
}

func iteratorNowhere(t *testing.T, s *store) {
	s.write(t, engine.Local, "a=1 b=2")
	v := s.view(t, engine.Local)
	defer v.Release()
	it, err := v.Iterate(nil, nil)
	no(t, err, "iterate")
	defer it.Close()
	for _, move := range []func() bool{it.Valid, it.Next, it.Prev, it.Valid} {
		equal(t, "valid before the first seek", move(), false)
	}
	equal(t, "first", it.First(), true)
	equal(t, "before the first", it.Prev(), false)
	equal(t, "next after the end stays there", it.Next(), false)
	equal(t, "last", it.Last(), true)
	equal(t, "behind the last", it.Next(), false)
	equal(t, "prev after the end stays there", it.Prev(), false)
	no(t, it.Err(), "the end is no error")
	equal(t, "seek comes back", it.SeekGE([]byte("b")), true)
}

func iteratorBounds(t *testing.T, s *store) {
	s.write(t, engine.Local, "a=1 b=2 c=3")
	v := s.view(t, engine.Local)
	defer v.Release()
	for _, c := range []struct {
		lower, upper []byte
		want         string
	}{
		{nil, nil, "abc"},
		{[]byte{}, nil, "abc"},
		{nil, []byte{}, ""}, // nothing is less than the empty key
		{[]byte("b"), nil, "bc"},
		{nil, []byte("b"), "a"},
		{[]byte("b"), []byte("b"), ""},
		{[]byte("c"), []byte("a"), ""},
		{[]byte("aa"), []byte("bb"), "b"},
		{[]byte("d"), nil, ""},
	} {
		bounds := fmt.Sprintf("%q <= key < %q", c.lower, c.upper)
		it, err := v.Iterate(c.lower, c.upper)
		no(t, err, "iterate")
		forth, back := "", ""
		for ok := it.First(); ok; ok = it.Next() {
			forth += string(it.Key())
		}
		for ok := it.Last(); ok; ok = it.Prev() {
			back = string(it.Key()) + back
		}
		equal(t, bounds+" forwards", forth, c.want)
		equal(t, bounds+" backwards", back, c.want)
		equal(t, bounds+" from the lowest key", it.SeekGE(nil), c.want != "")
		equal(t, bounds+" from the highest key", it.SeekLT([]byte{0xff}), c.want != "")
		equal(t, bounds+" below the lowest key", it.SeekLT(nil), false)
		no(t, it.Err(), "iterate")
		it.Close()
	}
}

// cursor is the model of an iterator: a position in a sorted slice.
type cursor struct {
	keys []string
	at   int
	on   bool
}

func (c *cursor) to(i int) bool {
	c.at, c.on = i, 0 <= i && i < len(c.keys)
	return c.on
}

func (c *cursor) search(key []byte) int { return sort.SearchStrings(c.keys, string(key)) }

// iteratorModel moves an iterator at random through random keys, and compares it with a model.
func iteratorModel(t *testing.T, s *store) {
	// Use short keys over a small alphabet. Random seeks then often hit an existing key, a neighbour of one, or a
	// bound of the iterator.
	key := rapid.SliceOfN(rapid.SampledFrom([]byte{0, 'a', 'b', 0xff}), 0, 4)
	limit := rapid.OneOf(rapid.Just([]byte(nil)), key)
	rapid.Check(t, func(rt *rapid.T) {
		sp := s.create(rt)
		defer s.drop(rt, sp)
		keys := rapid.SliceOfNDistinct(key, 0, 40, func(k []byte) string { return string(k) }).Draw(rt, "keys")
		gone := rapid.SliceOfN(key, 0, 10).Draw(rt, "gone")
		lower, upper := limit.Draw(rt, "lower"), limit.Draw(rt, "upper")

		m := &cursor{keys: fill(rt, s, sp, keys, gone, lower, upper), at: -1}
		v := s.view(rt, sp)
		defer v.Release()
		it, err := v.Iterate(lower, upper)
		no(rt, err, "iterate")
		defer it.Close()

		step := func(got, want bool) {
			equal(rt, "arrived", got, want)
			equal(rt, "valid", it.Valid(), want)
			if want {
				equal(rt, "key", string(it.Key()), m.keys[m.at])
				equal(rt, "value", string(it.Value()), "value of "+m.keys[m.at])
			}
		}
		rt.Repeat(map[string]func(*rapid.T){
			"first":  func(*rapid.T) { step(it.First(), m.to(0)) },
			"last":   func(*rapid.T) { step(it.Last(), m.to(len(m.keys)-1)) },
			"next":   func(*rapid.T) { step(it.Next(), m.on && m.to(m.at+1)) },
			"prev":   func(*rapid.T) { step(it.Prev(), m.on && m.to(m.at-1)) },
			"seekGE": func(rt *rapid.T) { k := key.Draw(rt, "key"); step(it.SeekGE(k), m.to(m.search(k))) },
			"seekLT": func(rt *rapid.T) { k := key.Draw(rt, "key"); step(it.SeekLT(k), m.to(m.search(k)-1)) },
		})
		no(rt, it.Err(), "iterate")
	})
}

// fill writes the first list of keys, and then deletes the second. It returns the remaining keys within the bounds,
// sorted.
func fill(t tester, s *store, sp engine.Space, keys, gone [][]byte, lower, upper []byte) []string {
	left := map[string]bool{}
	b := s.engine.NewBatch()
	defer b.Release()
	for _, k := range keys {
		b.Put(sp, k, fmt.Appendf(nil, "value of %s", k))
		left[string(k)] = true
	}
	for _, k := range gone {
		b.Delete(sp, k)
		delete(left, string(k))
	}
	no(t, s.engine.Commit(b, false), "commit")
	var within []string
	for k := range left {
		above := lower == nil || bytes.Compare(lower, []byte(k)) <= 0
		below := upper == nil || bytes.Compare([]byte(k), upper) < 0
		if above && below {
			within = append(within, k)
		}
	}
	sort.Strings(within)
	return within
}
