// Package replay lets a standby cluster update a large collection without rewriting it. For such a collection, an
// incremental backup stores an edit, which is a list of insertions and removals (B10). This package translates the
// edit into ordinary ops such as HSET, so the stores need no special op. It has no state, and reads the collection
// only through a Reader.
package replay

import (
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/edit"
)

// ErrRewrite says that the whole collection must be written again, because the change is too large or cannot be
// expressed as ops.
var ErrRewrite = errors.New("the edit cannot be applied in place")

// Span selects Count consecutive elements of a collection, beginning at the position From.
type Span struct{ From, Count uint64 }

// Reader reads elements of the collection before the incremental backup is applied to it. Each Span is a range of
// positions, and the spans must ascend.
type Reader func(...Span) ([]collection.Element, error)

// Change describes how an incremental backup changes one collection. Edit says where elements are removed and
// inserted, and Inserted holds the new elements.
type Change struct {
	Type     collection.Type
	Edit     edit.Edit
	Inserted []collection.Element
}

// Ops returns the ops that apply the change to the collection. The collection never becomes empty between two ops,
// because that would delete its key.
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
	case c.Type == collection.Bitmap:
		return c.bitmapOps(removed)
	case c.Type == collection.Stream:
		return c.streamOps(read, removed)
	}
	return c.memberOps(removed)
}

// InsertedSpans returns the positions of the inserted elements in the changed collection.
func (c Change) InsertedSpans() (spans []Span) {
	for rank, count := range c.Edit.Insertions() {
		spans = append(spans, Span{rank, count})
	}
	return spans
}

// removedSpans returns the positions of the elements that c removes. The positions refer to the collection before c
// is applied.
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

// runs describes the changed collection as a list of runs. A run is a group of consecutive elements that are all kept
// or all inserted. The final run is the unchanged end of the collection. The backup does not record how long this run
// is, so the caller passes a length.
func (c Change) runs(rest uint64) []edit.Run {
	return append(slices.Clone(c.Edit.Runs), edit.Run{From: c.Edit.Rest, Count: rest})
}

func countOf(spans []Span) (count uint64) {
	for _, s := range spans {
		count += s.Count
	}
	return count
}

// memberTypes gives the ops that add and remove an element of a hash, set or sorted set. The field "words" is the
// number of strings per element. For example, a hash element has two: the field and its value.
var memberTypes = map[collection.Type]struct {
	add, remove collection.Code
	words       int
}{
	collection.Hash:      {collection.HSet, collection.HDel, 2},
	collection.Set:       {collection.SAdd, collection.SRem, 1},
	collection.SortedSet: {collection.ZAdd, collection.ZRem, 2},
}

// memberOps returns the ops that apply the change to a hash, set or sorted set. Additions come before removals, so
// that the collection never becomes empty. A member whose value or score changes is just overwritten.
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
