package replay

import (
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/edit"
)

// toEnd is a count that reaches the end of any collection.
const toEnd = 1 << 40

// core is a part of a list that can stay in place during an edit. An edit consists of runs, each of which keeps or
// inserts consecutive elements. A core is a sequence of runs whose kept elements all shift by the same number of
// ranks. Within a core, each insertion therefore replaces the same number of old elements.
type core struct {
	// firstRun and lastRun are the indexes of the core's first and last run in the edit.
	firstRun, lastRun int
	// old has the ranks that the core covers before the edit.
	old Span
}

// listOps returns the ops that apply an edit to a list. The ops trim the list to the longest part that can stay in
// place (type core), overwrite the replaced elements in that part, and push all other elements to the two ends. Lists
// have no op that inserts or removes at a rank, so such a change costs as much as its distance from the nearer end.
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

// longestCore returns the longest part of a list that can stay in place during an edit. The last such part reaches
// the end of the list, whose length is unknown. To learn whether that part is the longest, longestCore reads one
// element of the list.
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
	case longest.old.Count == 0: // no element stays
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
