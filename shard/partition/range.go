// Package partition maps keys to shards. A key has a hash, each shard owns a range of hashes, and a Table finds the
// shard for a hash. The package does no I/O and takes no locks.
package partition

import (
	"bytes"
	"fmt"
	"math"

	"github.com/twmb/murmur3"
)

// Hash is a place in the hash space that shards divide among them.
type Hash uint32

// Of hashes the tag of a key with murmur3 (32 bit, seed 0).
func Of(key []byte) Hash { return Hash(murmur3.Sum32(Tag(key))) }

// Tag returns the part of a key that decides the key's shard. The tag is the text between the first '{' and the next
// '}'. If there is no such text, the tag is the whole key. Keys with the same tag share a shard. This is the rule of
// Redis Cluster ("Hash tags" in the Redis Cluster specification).
func Tag(key []byte) []byte {
	_, rest, open := bytes.Cut(key, []byte{'{'})
	if !open {
		return key
	}
	tag, _, closed := bytes.Cut(rest, []byte{'}'})
	if !closed || len(tag) == 0 {
		return key
	}
	return tag
}

// OfKeys returns the hashes that the keys in [start, end) can have: one if they all share a whole tag, and otherwise
// all. An empty end means no limit.
func OfKeys(start, end []byte) Range {
	n := 0
	for n < min(len(start), len(end)) && start[n] == end[n] {
		n++
	}
	if n < len(start) && len(end) == n+1 && end[n] == start[n]+1 && end[n] != 0 {
		n++ // as in the range of a prefix, such as "{a}" to "{a~"
	}
	if shared := start[:n]; len(Tag(shared)) < n {
		return Range{Of(shared), Of(shared)}
	}
	return Whole
}

// Range is an inclusive interval of the hash space.
type Range struct{ First, Last Hash }

// Whole is the entire hash space.
var Whole = Range{0, math.MaxUint32}

// Contains reports whether First <= h <= Last.
func (r Range) Contains(h Hash) bool { return r.First <= h && h <= r.Last }

// String writes the bounds in hexadecimal, such as [00000000, 0fffffff].
func (r Range) String() string { return fmt.Sprintf("[%08x, %08x]", uint32(r.First), uint32(r.Last)) }

// Even cuts the hash space into n ranges whose sizes differ by at most one.
func Even(n int) []Range {
	ranges := make([]Range, n)
	const size = uint64(math.MaxUint32) + 1
	for i := range ranges {
		first := size * uint64(i) / uint64(n)
		next := size * uint64(i+1) / uint64(n)
		ranges[i] = Range{Hash(first), Hash(next - 1)}
	}
	return ranges
}
