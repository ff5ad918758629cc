package client

import (
	"fmt"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// keyRange holds the keys from start up to, but not including, end. An empty end means no upper bound.
type keyRange struct{ start, end string }

// bounds returns the keys that a Range selects.
func (r Range) bounds() keyRange {
	b := keyRange{string(r.Start), string(r.End)}.intersect(keyRange{string(r.Prefix), string(kvpb.PrefixEnd(r.Prefix))})
	switch {
	case len(r.After) == 0:
		return b
	case r.Reverse:
		return b.intersect(keyRange{end: string(r.After)})
	}
	return b.intersect(keyRange{start: successor(string(r.After))})
}

// simplified returns the same Range in a form that routers accept: with either a prefix, or a start and an end.
func (r Range) simplified() Range {
	if len(r.After) > 0 || (len(r.Prefix) > 0 && len(r.Start)+len(r.End) > 0) {
		return r.between(r.bounds())
	}
	return r
}

// between returns r with other bounds.
func (r Range) between(b keyRange) Range {
	r.Start, r.End, r.Prefix, r.After = []byte(b.start), []byte(b.end), nil, nil
	return r
}

// successor returns the first key after the given one.
func successor(key string) string { return key + "\x00" }

func (b keyRange) isEmpty() bool { return !b.endsAfter(b.start) }

func (b keyRange) contains(key string) bool { return b.start <= key && b.endsAfter(key) }

func (b keyRange) endsAfter(key string) bool { return b.end == "" || key < b.end }

func (b keyRange) intersect(other keyRange) keyRange {
	b.start = max(b.start, other.start)
	if other.end != "" && b.endsAfter(other.end) {
		b.end = other.end
	}
	return b
}

// join returns the smallest range that contains both.
func (b keyRange) join(other keyRange) keyRange {
	b.start = min(b.start, other.start)
	if b.end != "" && other.endsAfter(b.end) {
		b.end = other.end
	}
	return b
}

// through returns the part of b that a scan has read when it arrives at the key, including that key.
func (b keyRange) through(key string, reverse bool) keyRange {
	if reverse {
		return keyRange{key, b.end}
	}
	return keyRange{b.start, successor(key)}
}

func (b keyRange) String() string {
	if b.end == "" {
		return fmt.Sprintf("the range from %.64q on", b.start)
	}
	return fmt.Sprintf("the range [%.64q, %.64q)", b.start, b.end)
}
