// Package edit describes how a sequence of elements has changed, by positions alone and without the elements
// themselves (B10). The history has an edit for each op on a large collection, and a backup composes them to
// learn which elements it must read. The package imports nothing of the project.
package edit

import (
	"encoding/binary"
	"errors"
	"iter"
)

// Edit describes a changed sequence as runs of kept and of inserted elements. The kept runs are in the order of the
// old sequence, and never overlap. The zero value keeps everything.
type Edit struct {
	Runs []Run
	// Rest is a rank in the old sequence. All elements from there on are kept, and follow the runs.
	Rest uint64
}

// Run is a series of consecutive elements of the new sequence, which are either all kept or all inserted.
type Run struct {
	Inserted bool
	// From is, for a kept run, the rank of its first element in the old sequence. For an inserted run it is zero, or
	// the number that Place has assigned.
	From  uint64
	Count uint64
}

// Splice returns the edit that removes elements at a rank, and inserts others there.
func Splice(at, removed, inserted uint64) Edit {
	e := Edit{Rest: at + removed}
	e.add(Run{Count: at})
	e.add(Run{Inserted: true, Count: inserted})
	return e
}

// add appends a run, or extends the last run if r continues it.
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

// after returns the value that r.From would have without the run's first n elements.
func (r Run) after(n uint64) uint64 {
	if r.Inserted && r.From == 0 {
		return 0
	}
	return r.From + n
}

// Then returns the edit that has the effect of applying e and then the argument. It takes time in proportion to the
// number of runs in both edits.
func (e Edit) Then(next Edit) Edit {
	both := Edit{Runs: make([]Run, 0, len(e.Runs)+len(next.Runs))}
	// The variable start is the rank at which runs[0] begins in the sequence that e produces.
	runs, start := e.Runs, uint64(0)
	// The function keep adds the parts of e's runs that cover the ranks [from, to) of the sequence that e produces.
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

// Insertions yields the new rank and the length of each inserted run.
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

// Place gives the inserted elements consecutive numbers, and returns how many there are. The argument is the number
// to start with, and must not be zero. Edit.Then preserves these numbers, so a caller can use them to find where it
// has stored each element of a composed edit.
func (e Edit) Place(first uint64) (inserted uint64) {
	for i := range e.Runs {
		if r := &e.Runs[i]; r.Inserted {
			r.From = first + inserted
			inserted += r.Count
		}
	}
	return inserted
}

// An edit is encoded as steps along the old sequence. Each is a uvarint: a count, and the kind in its two
// lowest bits. All elements after the last step are kept.
const (
	keepStep = iota
	removeStep
	insertStep

	kindBits = 2
	// maxCount and maxBytes keep sums of counts from overflowing.
	maxCount = 1 << 40
	maxBytes = 1 << 22
)

// Append encodes an edit. The numbers that Place has assigned are not included.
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

// Parse decodes an edit.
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

// Series composes many edits. Composing them one by one would take quadratic time if they touch scattered positions.
// So it joins only neighbouring edits of a similar size, as a merge sort does.
type Series struct{ pending []Edit }

// Add appends an edit, which applies after all edits that were added before.
func (s *Series) Add(e Edit) {
	for n := len(s.pending); n > 0 && len(s.pending[n-1].Runs) <= 2*len(e.Runs); n-- {
		e = s.pending[n-1].Then(e)
		s.pending = s.pending[:n-1]
	}
	s.pending = append(s.pending, e)
}

// Runs returns the total number of runs in the series, as a measure of its memory.
func (s *Series) Runs() (n int) {
	for _, e := range s.pending {
		n += len(e.Runs)
	}
	return n
}

// Edit returns the effect of all edits.
func (s *Series) Edit() (all Edit) {
	for i := len(s.pending) - 1; i >= 0; i-- {
		all = s.pending[i].Then(all)
	}
	return all
}
