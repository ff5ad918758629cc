// Package edit describes how a sequence of elements has changed, by positions alone and without the elements
// themselves (B10). A shard records such an edit in its history of changes for each op on a large collection. An
// incremental backup combines the edits to learn which elements it must read. The package imports nothing of the
// project.
package edit

import (
	"encoding/binary"
	"errors"
	"iter"
)

// Edit is a diff between two sequences of elements. It describes the new sequence as runs of elements that were
// either kept from the old sequence or inserted. The kept runs are in their old order, and never overlap. The zero
// value means no change.
type Edit struct {
	Runs []Run
	// Rest says where the unchanged tail begins. The edited sequence consists of the elements that Runs describes,
	// followed by original[Rest:].
	Rest uint64
}

// Run describes consecutive elements of the sequence that an Edit produces. Either they were all kept from the old
// sequence, or they were all inserted.
type Run struct {
	Inserted bool
	// From locates the Run's first element. If Inserted is false, it is an index into the sequence before the edit.
	// If Inserted is true, it is the serial number that Edit.Place has given the element, or zero before that call.
	From  uint64
	Count uint64
}

// Splice returns the edit that removes a number of elements at the given position, and inserts a number of new ones
// there.
func Splice(at, removed, inserted uint64) Edit {
	e := Edit{Rest: at + removed}
	e.add(Run{Count: at})
	e.add(Run{Inserted: true, Count: inserted})
	return e
}

// add appends r to e.Runs, or extends the last Run if r continues it. For example, "keep elements 0 to 4" and "keep
// elements 5 to 9" become one Run.
func (e *Edit) add(r Run) {
	if r.Count == 0 {
		return
	}
	if n := len(e.Runs); n > 0 {
		last := &e.Runs[n-1]
		if last.Inserted == r.Inserted && last.after(last.Count) == r.From {
			last.Count += r.Count
			return
		}
	}
	e.Runs = append(e.Runs, r)
}

// after returns the value that r.From would have if r's first n elements were dropped. For inserted elements, a From
// of zero means "not numbered", and so stays zero.
func (r Run) after(n uint64) uint64 {
	if r.Inserted && r.From == 0 {
		return 0
	}
	return r.From + n
}

// Then returns one edit that has the effect of applying e and then the argument. It takes time in proportion to
// len(e.Runs) + len(next.Runs).
func (e Edit) Then(next Edit) Edit {
	both := Edit{Runs: make([]Run, 0, len(e.Runs)+len(next.Runs))}
	// Walk through e.Runs once. "runs" holds those that remain, and "start" counts the elements in those already
	// passed.
	runs, start := e.Runs, uint64(0)
	// keep copies a part of e.Runs into the combined edit: the part that produces the positions [from, to) of e's
	// output. It is called for each range that the second edit leaves unchanged.
	keep := func(from, to uint64) {
		for len(runs) > 0 && start < to {
			r, end := runs[0], start+runs[0].Count
			if low, high := max(from, start), min(to, end); low < high {
				both.add(Run{Inserted: r.Inserted, From: r.after(low - start), Count: high - low})
			}
			if end > to {
				return
			}
			runs, start = runs[1:], end
		}
	}
	for _, r := range next.Runs {
		if r.Inserted {
			both.add(r)
			continue
		}
		to := r.From + r.Count
		keep(r.From, to)
		if low := max(r.From, start); len(runs) == 0 && low < to {
			both.add(Run{From: e.Rest + low - start, Count: to - low})
		}
	}
	keep(next.Rest, ^uint64(0))
	both.Rest = e.Rest + max(next.Rest, start) - start
	return both
}

// Insertions yields the position and length of each range of elements that e inserts. The positions refer to the
// sequence after e has been applied.
func (e Edit) Insertions() iter.Seq2[uint64, uint64] {
	return func(yield func(rank, count uint64) bool) {
		rank := uint64(0)
		for _, r := range e.Runs {
			if r.Inserted && !yield(rank, r.Count) {
				return
			}
			rank += r.Count
		}
	}
}

// Place numbers the elements that e inserts, and returns how many there are. An Edit records only positions, so the
// caller must store the inserted values elsewhere. The numbers let it find those values, even after Edit.Then has
// combined several edits.
//
// The numbers are consecutive and start at "first", which must not be zero.
func (e Edit) Place(first uint64) (inserted uint64) {
	for i := range e.Runs {
		if r := &e.Runs[i]; r.Inserted {
			r.From = first + inserted
			inserted += r.Count
		}
	}
	return inserted
}

// An edit is encoded as a list of steps, each of which keeps, removes or inserts some elements. A step is a uvarint
// with its kind in the two lowest bits and the number of elements above them. All elements after the last step are
// kept.
const (
	keepStep = iota
	removeStep
	insertStep

	kindBits = 2
	// An Edit is encoded as steps such as "keep 5 elements" or "remove 2". maxCount bounds the count in one step, and
	// maxBytes bounds the whole encoding. Together they keep the sum of all counts from overflowing.
	maxCount = 1 << 40
	maxBytes = 1 << 22
)

// Append appends the encoding of e to b. The encoding says where and how many elements were inserted, but omits the
// field Run.From of those insertions.
func (e Edit) Append(b []byte) []byte {
	step := func(kind, count uint64) {
		if count > 0 {
			b = binary.AppendUvarint(b, count<<kindBits|kind)
		}
	}
	old := uint64(0)
	for _, r := range e.Runs {
		if r.Inserted {
			step(insertStep, r.Count)
			continue
		}
		step(removeStep, r.From-old)
		step(keepStep, r.Count)
		old = r.From + r.Count
	}
	step(removeStep, e.Rest-old)
	return b
}

var errMalformed = errors.New("the edit of a collection is malformed")

// Parse decodes an Edit that Edit.Append has encoded.
func Parse(b []byte) (e Edit, err error) {
	if len(b) > maxBytes {
		return Edit{}, errMalformed
	}
	for len(b) > 0 {
		step, n := binary.Uvarint(b)
		count := step >> kindBits
		if n <= 0 || count == 0 || count > maxCount {
			return Edit{}, errMalformed
		}
		b = b[n:]
		switch step % (1 << kindBits) {
		case keepStep:
			e.add(Run{From: e.Rest, Count: count})
			e.Rest += count
		case removeStep:
			e.Rest += count
		case insertStep:
			e.add(Run{Inserted: true, Count: count})
		default:
			return Edit{}, errMalformed
		}
	}
	return e, nil
}

// Series combines many successive Edits into one. Merging each new Edit into one growing result could take quadratic
// time. So a Series merges only neighbouring Edits of similar size, as a merge sort does.
type Series struct{ pending []Edit }

// Add appends an edit, which applies after all edits that were added before.
func (s *Series) Add(e Edit) {
	for n := len(s.pending); n > 0 && len(s.pending[n-1].Runs) <= 2*len(e.Runs); n-- {
		e = s.pending[n-1].Then(e)
		s.pending = s.pending[:n-1]
	}
	s.pending = append(s.pending, e)
}

// Runs returns how many Run values s holds in all. Callers can use it to estimate the memory that s takes.
func (s *Series) Runs() (n int) {
	for _, e := range s.pending {
		n += len(e.Runs)
	}
	return n
}

// Edit returns a single edit that has the same effect as all edits of the series, applied in order.
func (s *Series) Edit() (all Edit) {
	for i := len(s.pending) - 1; i >= 0; i-- {
		all = s.pending[i].Then(all)
	}
	return all
}
