package rocks

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// emptyRanges remembers key ranges of a column family that have many tombstones and no live key, so that iterators can
// jump over them.
//
// A RocksDB snapshot keeps compactions from removing later tombstones anywhere in the database. Without these ranges,
// the consumer of a queue would step over every job that it has taken since some other tenant opened a snapshot.
//
// A wrong range would hide a key. Three rules prevent that:
//
//  1. A commit cuts the keys that it puts out of the ranges before it writes.
//  2. A range is added in two steps. It first becomes the candidate, which any put inside it cancels. Once the commits
//     that may have missed the candidate have ended, an iterator must find the range empty.
//  3. A reader uses a [rangeSet] only if that set was current both before and after the reader's view of the data was
//     fixed. The view is then not older than the check of rule 2, and lacks every put that the set does not reflect.
//
// The ranges live only in memory. Without them a read is slower, but returns the same.
type emptyRanges struct {
	mu      sync.Mutex               // serializes the changes of current
	current atomic.Pointer[rangeSet] // nil in most families
}

// rangeSet is an immutable state of [emptyRanges].
type rangeSet struct {
	ranges    []emptyRange // disjoint and ascending
	candidate *emptyRange
}

// emptyRange is start <= key < limit.
type emptyRange struct {
	start, limit []byte
	// entries estimates how many dead entries a jump saves. It decides which ranges are kept.
	entries int
}

func (r *emptyRange) contains(key []byte) bool {
	return r != nil && bytes.Compare(r.start, key) <= 0 && bytes.Compare(key, r.limit) < 0
}

func (r *emptyRange) overlaps(start, limit []byte) bool {
	return bytes.Compare(r.start, limit) < 0 && bytes.Compare(start, r.limit) < 0
}

// find returns the range that contains a key, or nil. The set may be nil.
func (s *rangeSet) find(key []byte) *emptyRange {
	if s == nil {
		return nil
	}
	i, found := slices.BinarySearchFunc(s.ranges, key, func(r emptyRange, key []byte) int { return bytes.Compare(r.start, key) })
	if !found {
		i--
	}
	if i < 0 || !s.ranges[i].contains(key) {
		return nil
	}
	return &s.ranges[i]
}

// during calls a function that fixes a view of the data, and returns the ranges that are empty in that view (rule 3).
func (e *emptyRanges) during(fixView func()) *rangeSet {
	before := e.current.Load()
	fixView()
	if e.current.Load() != before {
		return nil
	}
	return before
}

// change publishes a set that the function has edited. It keeps the maxEmptyRanges that save the most.
func (e *emptyRanges) change(edit func(*rangeSet)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	next := &rangeSet{}
	if old := e.current.Load(); old != nil {
		next.ranges, next.candidate = slices.Clone(old.ranges), old.candidate
	}
	edit(next)
	slices.SortFunc(next.ranges, func(a, b emptyRange) int { return cmp.Compare(b.entries, a.entries) })
	next.ranges = next.ranges[:min(len(next.ranges), maxEmptyRanges)]
	slices.SortFunc(next.ranges, func(a, b emptyRange) int { return bytes.Compare(a.start, b.start) })
	if len(next.ranges) == 0 && next.candidate == nil {
		next = nil
	}
	e.current.Store(next)
}

// cutOut makes sure that no range contains a key that is about to be put (rule 1). The commit must have begun.
func (e *emptyRanges) cutOut(key []byte) {
	if s := e.current.Load(); s == nil || (s.find(key) == nil && !s.candidate.contains(key)) {
		return
	}
	key = bytes.Clone(key)
	e.change(func(s *rangeSet) {
		if s.candidate.contains(key) {
			s.candidate = nil
		}
		if r := s.find(key); r != nil {
			r.entries /= 2
			after := emptyRange{start: successor(key), limit: r.limit, entries: r.entries}
			r.limit = key
			s.ranges = slices.DeleteFunc(append(s.ranges, after), func(r emptyRange) bool {
				return r.entries < maxSkipped || bytes.Compare(r.start, r.limit) >= 0
			})
		}
	})
}

// forget drops the ranges that overlap a compacted one.
func (e *emptyRanges) forget(start, limit []byte) {
	if e.current.Load() != nil {
		e.change(func(s *rangeSet) { s.remove(start, limit) })
	}
}

func (s *rangeSet) remove(start, limit []byte) {
	s.ranges = slices.DeleteFunc(s.ranges, func(r emptyRange) bool { return r.overlaps(start, limit) })
}

func successor(key []byte) []byte { return append(slices.Clip(key), 0) }

// learnEmptyRanges adds or extends the empty ranges around deleted keys. It returns the keys for which it had no time.
func (f *family) learnEmptyRanges(keys [][]byte, b *budget) (left [][]byte) {
	slices.SortFunc(keys, bytes.Compare)
	var seenUpTo []byte
	for i, key := range keys {
		if !b.allows(emptyRangesBurst) {
			return keys[i:]
		}
		if bytes.Compare(key, seenUpTo) < 0 || f.empty.current.Load().find(key) != nil {
			continue
		}
		began := time.Now()
		r := f.deadEntriesAround(key)
		if r.entries >= longRun {
			f.empty.propose(&r)
			f.empty.settle(&r, f.checkEmpty(&r))
		}
		seenUpTo = r.limit
		b.spend(began)
	}
	return nil
}

// deadEntriesAround returns the range of dead entries around a key, joined with the known ranges that it meets. The
// range ends at the iterator's last stops and not at the next live keys, because a queue grows into that gap.
func (f *family) deadEntriesAround(key []byte) emptyRange {
	it := newIterator(f, f.engine.config.DataLower, f.engine.config.DataUpper)
	defer it.Close()
	r := emptyRange{start: key, limit: key}
	it.OnProgress(func(at []byte) error {
		if !f.engine.config.isData(at) { // commits look only at user keys
			return nil
		}
		part := emptyRange{start: successor(at), limit: at, entries: maxSkipped} // "at" itself may be live
		if known := it.emptyRanges.find(at); known != nil {
			part = *known
		}
		r.start, r.limit = []byte(min(string(r.start), string(part.start))), []byte(max(string(r.limit), string(part.limit)))
		r.entries += part.entries
		return nil
	})
	it.SeekLT(key)
	it.SeekGE(key)
	return r
}

// propose makes a range the candidate (rule 2). Only the loop that compacts tombstones calls it.
func (e *emptyRanges) propose(r *emptyRange) { e.change(func(s *rangeSet) { s.candidate = r }) }

// settle adds the candidate to the ranges, if it was found empty and no put has canceled it.
func (e *emptyRanges) settle(r *emptyRange, foundEmpty bool) {
	e.change(func(s *rangeSet) {
		if foundEmpty && s.candidate == r {
			s.remove(r.start, r.limit)
			s.ranges = append(s.ranges, *r)
		}
		s.candidate = nil
	})
}

// awaitCommits reports whether the commits to the family that had begun before the call have ended.
func (f *family) awaitCommits() bool {
	for range maxCommitPolls {
		if f.kept.commits.Load()&unfinished == 0 {
			return true
		}
		time.Sleep(commitPollInterval) // a notification would cost every commit
	}
	return false
}

// checkEmpty reports whether the candidate has no live key, apart from those of commits that will cancel it (rule 2).
func (f *family) checkEmpty(r *emptyRange) bool {
	if !f.awaitCommits() {
		return false
	}
	it := newIterator(f, r.start, r.limit)
	defer it.Close()
	return !it.empty && !it.First() && it.Err() == nil
}
