package collection

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"
)

// zset is a sorted set, stored in a B+tree (C3). The tree holds two indexes, and each member has an entry in both:
//
//	index     key                        value
//	by name   'm', hash of name, member  score
//	by score  's', score, member         none
//
// A score is encoded in 8 bytes that sort in numerical order. The name index comes first. So if it has n
// entries, the member with rank r is at position n+r. Finding a rank or one end of a range thus takes a single
// descent from the root.
type zset struct{ *call }

const (
	byName     = "m"
	byScore    = "s"
	scoreBytes = 8
)

func (c *call) zset() zset { return zset{c} }

func (z zset) len() uint64 { return (z.tree.Len() - z.counters[staleNames]) / 2 }

// names counts the entries of the index by name, including the stale ones (zset_trim.go).
func (z zset) names() uint64 { return (z.tree.Len() + z.counters[staleNames]) / 2 }

func (z zset) score(member []byte) (float64, bool) {
	e, found := z.tree.Get(nameKey(byName, member))
	if !found || z.isStale(e) {
		return 0, false
	}
	return decodeScore(e.Value()), true
}

// insert adds a member that does not exist.
func (z zset) insert(member []byte, score float64) {
	if hadName := z.put(member, score); hadName {
		z.dropStale()
	}
}

func (z zset) move(member []byte, from, to float64) {
	z.tree.Delete(scoreKey(sortable(from), member))
	z.put(member, to)
}

func (z zset) put(member []byte, score float64) (hadName bool) {
	key := scoreKey(sortable(score), member)
	z.tree.Put(key, nil)
	return z.tree.Put(nameKey(byName, member), scoreInKey(key))
}

func (z zset) remove(member []byte) bool {
	score, found := z.score(member)
	if found {
		z.tree.Delete(scoreKey(sortable(score), member))
		z.tree.Delete(nameKey(byName, member))
	}
	return found
}

// fitInto reports whether these members' keys have at most the given bytes in all. It reads no long key.
func (z zset) fitInto(size int, all ...ranks) bool {
	for _, r := range all {
		for e := range z.tree.Ascend(z.names()+r.from, z.names()+r.to) {
			if size -= e.KeySize(); size < 0 {
				return false
			}
		}
	}
	return true
}

// scoreKeys returns keys from the sorted set's score index. Each key holds a score and a member. The range [from, to)
// gives positions in the whole B+tree, where the index of names comes before the score index.
func (z zset) scoreKeys(from, to uint64) [][]byte {
	var keys [][]byte
	for e := range z.tree.Ascend(from, to) {
		keys = append(keys, e.Key())
	}
	return keys
}

// below counts the members that sort before the given pair of score and member.
func (z zset) below(score uint64, member []byte) uint64 {
	rank, _ := z.tree.Rank(scoreKey(score, member))
	return rank - z.names()
}

func (z zset) at(rank uint64) (member []byte, score float64) {
	key := z.tree.At(z.names() + rank).Key()
	return memberInKey(key), decodeScore(scoreInKey(key))
}

// scoreAt returns the sortable score at a rank, without reading the member.
func (z zset) scoreAt(rank uint64) uint64 {
	return sortableInKey(z.tree.At(z.names() + rank).KeyPrefix())
}

// members yields members with their scores. The set must not change during the loop.
func (z zset) members(r ranks, fromEnd bool) iter.Seq2[[]byte, float64] {
	walk := z.tree.Ascend
	if fromEnd {
		walk = z.tree.Descend
	}
	return func(yield func([]byte, float64) bool) {
		for e := range walk(z.names()+r.from, z.names()+r.to) {
			if key := e.Key(); !yield(memberInKey(key), decodeScore(scoreInKey(key))) {
				return
			}
		}
	}
}

// check tests that the sorted set's index by name and its index by score hold the same members and scores.
func (z zset) check() error {
	var want [][]byte
	for e := range z.tree.Ascend(0, z.names()) {
		if len(e.Key()) < len(byName)+nameHashBytes || e.Size() != scoreBytes {
			return fmt.Errorf("%w: %.64q is no member with a score", ErrCorrupt, e.Key())
		}
		member, score := nameOf(byName, e.Key()), decodeScore(e.Value())
		if !bytes.Equal(e.Key(), nameKey(byName, member)) || math.IsNaN(score) {
			return fmt.Errorf("%w: %.64q is stored under another hash, or its score is not a number", ErrCorrupt, member)
		}
		if !z.isStale(e) {
			want = append(want, scoreKey(sortable(score), member))
		}
	}
	slices.SortFunc(want, bytes.Compare)
	if !slices.EqualFunc(want, z.scoreKeys(z.names(), z.tree.Len()), bytes.Equal) {
		return fmt.Errorf("%w: the members by score differ from those by name", ErrCorrupt)
	}
	return nil
}

func scoreKey(score uint64, member []byte) []byte {
	key := append(make([]byte, 0, len(byScore)+scoreBytes+len(member)), byScore...)
	key = binary.BigEndian.AppendUint64(key, score)
	return append(key, member...)
}

func scoreInKey(key []byte) []byte { return key[len(byScore) : len(byScore)+scoreBytes] }

func sortableInKey(key []byte) uint64 { return binary.BigEndian.Uint64(scoreInKey(key)) }

func memberInKey(key []byte) []byte { return key[len(byScore)+scoreBytes:] }

const signBit = 1 << 63

// sortable maps scores to integers in the same order. It treats -0 and +0 as the same score.
func sortable(score float64) uint64 {
	if score < 0 {
		return ^math.Float64bits(score)
	}
	return math.Float64bits(score) | signBit
}

func decodeScore(b []byte) float64 {
	bits := binary.BigEndian.Uint64(b)
	if bits&signBit == 0 {
		return math.Float64frombits(^bits)
	}
	return math.Float64frombits(bits &^ signBit)
}
