// Package replay translates the edit of a collection (B10) into ordinary ops that have the same result. A standby
// thus changes a collection in place, and its stores need no op of their own for that. The package has no state,
// and reads the collection only through a Reader.
package replay

import (
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/edit"
)

// ErrRewrite says that the collection must be loaded whole, because the edit is too large or no ops express it.
var ErrRewrite = errors.New("the edit cannot be applied in place")

// Span is a range of Count consecutive ranks in a collection, beginning at From.
type Span struct{ From, Count uint64 }

// Reader returns the elements that the collection has at some spans before the edit. The spans must ascend.
type Reader func(...Span) ([]collection.Element, error)

// Change is the edit of one collection, together with the elements that it inserts.
type Change struct {
	Type     collection.Type
	Edit     edit.Edit
	Inserted []collection.Element
}

// Ops returns the ops that turn the collection into its edited form. No op leaves the collection empty, which would
// delete its key.
func (c Change) Ops(read Reader) ([]collection.Op, error) {
	if countOf(c.InsertedSpans()) != uint64(len(c.Inserted)) {
		return nil, fmt.Errorf("%w: it lacks elements", ErrRewrite)
	}
	if c.Type == collection.List {
		return c.listOps(read)
	}
	spans := c.removedSpans()
	removed, err := read(spans...)
	switch {
	case err != nil:
		return nil, err
	case countOf(spans) != uint64(len(removed)):
		return nil, fmt.Errorf("%w: the collection is too short", ErrRewrite)
	case c.Type == collection.Stream:
		return c.streamOps(read, removed)
	}
	return c.memberOps(removed)
}

// InsertedSpans returns the ranks that the inserted elements have after the edit.
func (c Change) InsertedSpans() (spans []Span) {
	for rank, count := range c.Edit.Insertions() {
		spans = append(spans, Span{rank, count})
	}
	return spans
}

// removedSpans returns the ranks that the removed elements have before the edit.
func (c Change) removedSpans() (spans []Span) {
	next := uint64(0)
	for _, run := range c.runs(0) {
		if run.Inserted {
			continue
		}
		if run.From > next {
			spans = append(spans, Span{next, run.From - next})
		}
		next = run.From + run.Count
	}
	return spans
}

// runs returns the runs of the edit, plus a final run that keeps the remaining elements of the collection. An edit
// does not know how many elements remain, so the caller passes the count for that final run.
func (c Change) runs(rest uint64) []edit.Run {
	return append(slices.Clone(c.Edit.Runs), edit.Run{From: c.Edit.Rest, Count: rest})
}

func countOf(spans []Span) (count uint64) {
	for _, s := range spans {
		count += s.Count
	}
	return count
}

// memberTypes describes the types whose elements begin with a unique name: the ops that add and remove a member, and
// the number of words in an element.
var memberTypes = map[collection.Type]struct {
	add, remove collection.Code
	words       int
}{
	collection.Hash:      {collection.HSet, collection.HDel, 2},
	collection.Set:       {collection.SAdd, collection.SRem, 1},
	collection.SortedSet: {collection.ZAdd, collection.ZRem, 2},
}

// memberOps returns the ops for a hash, set or sorted set. It adds before it removes, and does not remove a member
// that only gets another value.
func (c Change) memberOps(removed []collection.Element) ([]collection.Op, error) {
	var ops opList
	t, stays := memberTypes[c.Type], map[string]bool{}
	for _, e := range c.Inserted {
		if len(e) != t.words {
			return nil, ErrRewrite
		}
		stays[string(e[0])] = true
		if c.Type != collection.SortedSet {
			ops.extend(t.add, e...)
			continue
		}
		score, ok := collection.ParseScore(e[1])
		if !ok {
			return nil, ErrRewrite
		}
		op := ops.extend(t.add, e[0])
		op.Ints = append(op.Ints, collection.FromFloat(score))
	}
	for _, e := range removed {
		if !stays[string(e[0])] {
			ops.extend(t.remove, e[0])
		}
	}
	return ops.all, nil
}
