package replay

import (
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/edit"
)

// toEnd is an element count larger than any collection. As the length of a range, it means "up to the end".
const toEnd = 1 << 40

// core is a section of a Redis list that can stay in place when an incremental backup is applied. Its elements are
// kept or overwritten, but none is inserted or removed, so none moves relative to the others.
type core struct {
	// firstRun and lastRun are the indexes of the first and last edit.Run in this section of the list.
	firstRun, lastRun int
	// old is the range of list indexes that stays in place. The indexes refer to the list before the incremental
	// backup is applied.
	old Span
}

// listOps returns the ops that apply the change to a Redis list. Redis has no command that inserts or removes at an
// index. So the ops work in three steps:
//   - Trim the list to the longest section that can stay in place.
//   - Overwrite the replaced elements in that section.
//   - Push all other elements onto the two ends.
//
// The cost of an insertion or removal therefore grows with its distance from the nearer end.
func (c Change) listOps(read Reader) ([]collection.Op, error) {
	runs := c.runs(toEnd)
	kept, err := longestCore(runs, read)
	if err != nil {
		return nil, err
	}
	var spans []Span
	for i, run := range runs {
		if !run.Inserted && (i < kept.firstRun || i > kept.lastRun) {
			spans = append(spans, Span{run.From, run.Count})
		}
	}
	moved, err := read(spans...)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(c.Inserted, func(e collection.Element) bool { return len(e) != 1 }) {
		return nil, ErrRewrite
	}
	var ops opList
	ops.add(collection.Op{Code: collection.LTrim, Ints: []int64{int64(kept.old.From), int64(kept.old.From + kept.old.Count - 1)}})
	var front []collection.Element
	inserted, index := c.Inserted, int64(0)
	for i, run := range runs {
		source := &moved
		if run.Inserted {
			source = &inserted
		}
		switch {
		case i < kept.firstRun:
			front = append(front, popFront(source, run.Count)...)
		case i > kept.lastRun:
			for _, e := range popFront(source, run.Count) {
				ops.extend(collection.RPush, e[0])
			}
		case run.Inserted:
			for _, e := range popFront(source, run.Count) {
				ops.add(collection.Op{Code: collection.LSet, Ints: []int64{index}, Args: e})
				index++
			}
		default:
			index += int64(run.Count)
		}
	}
	for _, e := range slices.Backward(front) {
		ops.extend(collection.LPush, e[0])
	}
	return ops.all, nil
}

// longestCore returns the longest core of a changed list. A core is a section without insertions or removals, so it
// can stay in place.
//
// The last core extends to the end of the list, and the backup does not record the list's length. One read is enough
// to compare this core with the others. If the longest other core has n elements, the last core wins if it has an
// element n+1.
func longestCore(runs []edit.Run, read Reader) (core, error) {
	var longest, last core
	replaced := uint64(0)
	for i, run := range runs {
		if run.Inserted {
			replaced += run.Count
			continue
		}
		if last.old.Count == 0 || run.From != last.old.From+last.old.Count+replaced {
			if last.old.Count > longest.old.Count {
				longest = last
			}
			last = core{firstRun: i, old: Span{From: run.From}}
		}
		last.lastRun, last.old.Count = i, run.From+run.Count-last.old.From
		replaced = 0
	}
	switch beyond, err := read(Span{last.old.From + longest.old.Count, 1}); {
	case err != nil || len(beyond) > 0:
		return last, err
	case longest.old.Count == 0: // If no element of the old list can be kept, rewrite the whole list.
		return core{}, ErrRewrite
	}
	return longest, nil
}

// popFront removes up to the given number of elements from the front of a slice, and returns them.
func popFront(from *[]collection.Element, count uint64) []collection.Element {
	taken := (*from)[:min(count, uint64(len(*from)))]
	*from = (*from)[len(taken):]
	return taken
}
