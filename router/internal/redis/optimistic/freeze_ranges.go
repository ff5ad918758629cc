package optimistic

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/command"
)

// allRights are those of a job without [Job.Rights].
type allRights struct{}

func (allRights) RangeAround([]byte) keyspace.Range { return keyspace.Range{} }

func rightsOf(j *Job) Rights {
	if j.Rights == nil {
		return allRights{}
	}
	return j.Rights
}

// scannedRanges returns ranges around those that the attempt's commit compares. A shard uses its frozen time only for a
// range that is frozen whole, and the next attempt's scans end at other keys. So a wide job takes all keys between
// those that it has used, and a range with chance bounds grows to the keys that begin as both of them do.
func (tx *Tx) scannedRanges(rights Rights) (ranges []keyspace.Range) {
	for _, r := range tx.listed.sorted {
		ranges = append(ranges, r.Range)
	}
	if tx.wide {
		var allowed keyspace.Range
		for i, key := range slices.SortedFunc(tx.pages.loaded.UsedBounds(), bytes.Compare) {
			if i == 0 || !allowed.Contains(key) {
				allowed = rights.RangeAround(key)
				ranges = append(ranges, keyspace.Range{Start: key})
			}
			ranges[len(ranges)-1].End = append(slices.Clip(key), 0)
		}
	}
	for i, r := range ranges {
		if !keyspace.WithPrefix(r.Start).Covers(r) {
			r = keyspace.WithPrefix(r.Start[:sharedBytes(r.Start, r.End)])
		}
		ranges[i] = r.Intersect(rights.RangeAround(ranges[i].Start))
	}
	return slices.DeleteFunc(ranges, keyspace.Range.IsEmpty)
}

// fitRanges sorts and joins ranges, so that they fit a [command.FreezeScope]. If they are too many, it closes the gaps
// between those that begin most alike, but none with a key that the user may not access. It drops what still does not fit.
func fitRanges(ranges []keyspace.Range, rights Rights) []keyspace.Range {
	for i, r := range ranges {
		ranges[i] = shortened(r, rights)
	}
	slices.SortFunc(ranges, func(a, b keyspace.Range) int { return bytes.Compare(a.Start, b.Start) })
	ranges = joinRanges(ranges, func(_ int, last, next keyspace.Range) bool {
		return len(last.End) == 0 || bytes.Compare(next.Start, last.End) <= 0
	})

	// Gap i lies before range i.
	var gaps []int
	n, size := len(ranges), 0
	for i, r := range ranges {
		size += rangeBytes(r.Start, r.End)
		if i > 0 {
			gaps = append(gaps, i)
		}
	}
	likeness := func(gap int) int { return sharedBytes(ranges[gap-1].End, ranges[gap].Start) }
	slices.SortStableFunc(gaps, func(a, b int) int { return cmp.Compare(likeness(b), likeness(a)) })
	closed := make([]bool, len(ranges))
	for _, i := range gaps {
		if n <= command.MaxFreezeRanges && size <= maxFreezeRangeBytes {
			break
		}
		if last, next := ranges[i-1], ranges[i]; rights.RangeAround(last.Start).Covers(keyspace.Between(last.Start, next.End)) {
			closed[i] = true
			n--
			size -= rangeBytes(last.End, next.Start)
		}
	}
	ranges = joinRanges(ranges, func(i int, _, _ keyspace.Range) bool { return closed[i] })
	for len(ranges) > command.MaxFreezeRanges || size > maxFreezeRangeBytes {
		last := ranges[len(ranges)-1]
		size -= rangeBytes(last.Start, last.End)
		ranges = ranges[:len(ranges)-1]
	}
	return slices.Clone(ranges)
}

// shortened widens a range with long bounds to a prefix, if the user may access all of that.
func shortened(r keyspace.Range, rights Rights) keyspace.Range {
	if max(len(r.Start), len(r.End)) <= maxFreezeBoundBytes {
		return r
	}
	if wider := keyspace.WithPrefix(r.Start[:min(maxFreezeBoundBytes, sharedBytes(r.Start, r.End))]); rights.RangeAround(r.Start).Covers(wider) {
		return wider
	}
	return r
}

// joinRanges joins, in place, each of the sorted ranges with the one before it if "joins" says so.
func joinRanges(ranges []keyspace.Range, joins func(i int, last, next keyspace.Range) bool) []keyspace.Range {
	joined := ranges[:0]
	for i, r := range ranges {
		switch last := len(joined) - 1; {
		case last < 0 || !joins(i, joined[last], r):
			joined = append(joined, r)
		case joined[last].EndsBefore(r):
			joined[last].End = r.End
		}
	}
	return joined
}

func rangeOfKey(key []byte) keyspace.Range {
	return keyspace.Between(key, append(slices.Clip(key), 0))
}

func rangeBytes(start, end []byte) int { return 4 + len(start) + len(end) }

func sharedBytes(a, b []byte) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}
