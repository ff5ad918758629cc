package keyspace

import (
	"bytes"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Range is the keys from Start (inclusive) to End (exclusive). An empty bound means no limit on that side.
type Range struct{ Start, End []byte }

// Between returns the range [start, end).
func Between(start, end []byte) Range { return Range{start, end} }

// WithPrefix returns the range of the keys that begin with the prefix.
func WithPrefix(prefix []byte) Range { return Range{prefix, kvpb.PrefixEnd(prefix)} }

// Below reports whether a key precedes the end of a range. An empty end means no limit.
func Below[K string | []byte](key, end K) bool { return len(end) == 0 || string(key) < string(end) }

// IsEmpty reports whether no key can lie in the range.
func (r Range) IsEmpty() bool { return !Below(r.Start, r.End) }

// Contains reports whether the key lies in the range.
func (r Range) Contains(key []byte) bool {
	return bytes.Compare(r.Start, key) <= 0 && Below(key, r.End)
}

// Covers reports whether the other range neither starts before r nor ends after it.
func (r Range) Covers(other Range) bool {
	return bytes.Compare(r.Start, other.Start) <= 0 && !r.EndsBefore(other)
}

// Overlaps reports whether a key can lie in both ranges.
func (r Range) Overlaps(other Range) bool { return !r.Intersect(other).IsEmpty() }

// EndsBefore reports whether r has the lower end of the two.
func (r Range) EndsBefore(other Range) bool { return len(r.End) > 0 && Below(r.End, other.End) }

// Intersect returns the keys that lie in both ranges. The result shares their memory, and may be empty.
func (r Range) Intersect(other Range) Range {
	if bytes.Compare(r.Start, other.Start) < 0 {
		r.Start = other.Start
	}
	if other.EndsBefore(r) {
		r.End = other.End
	}
	return r
}

// Within intersects r with each of the ranges, and returns the intersections that are not empty.
func (r Range) Within(ranges []Range) (parts []Range) {
	for _, other := range ranges {
		if part := r.Intersect(other); !part.IsEmpty() {
			parts = append(parts, part)
		}
	}
	return parts
}

// without returns the ranges that hold all keys except those with the given prefixes. The prefixes must be
// sorted.
func without(prefixes ...string) []Range {
	ranges := make([]Range, len(prefixes)+1)
	for i, prefix := range prefixes {
		skipped := WithPrefix([]byte(prefix))
		ranges[i].End = skipped.Start
		ranges[i+1].Start = skipped.End
	}
	return ranges
}
