package collection

import (
	"bytes"
	"iter"
	"math"
	"slices"
	"sort"
)

// IsLexBound reports whether arg is a valid bound of a lexicographical range: "-" (lowest), "+" (highest), "[member"
// (inclusive) or "(member" (exclusive).
func IsLexBound(arg []byte) bool {
	return (len(arg) > 0 && (arg[0] == '[' || arg[0] == '(')) || string(arg) == "-" || string(arg) == "+"
}

func validMemberRange(op *Op) error {
	switch {
	case op.Has(ZByLex) && (op.Has(ZByScore) || !IsLexBound(op.Arg(0)) || !IsLexBound(op.Arg(1))):
		return invalid("the range of members of %s is malformed", op.Code)
	case op.Has(ZByScore) && (math.IsNaN(op.Float(0)) || math.IsNaN(op.Float(1))):
		return invalid("an end of the range of %s is not a number", op.Code)
	}
	return nil
}

func zsetCount(c *call, op *Op) error {
	c.reply.Count(c.zset().ranksOf(op).len())
	return nil
}

func zsetRange(c *call, op *Op) error {
	z := c.zset()
	r := z.ranksOf(op)
	if len(op.Ints) > 3 {
		// Negative values become huge as unsigned numbers. So a negative offset skips all members, and a negative
		// count takes all members.
		r = r.window(uint64(op.Ints[2]), uint64(op.Ints[3]), op.Has(ZReverse))
	}
	c.expectElements(r.len(), elementBytes)
	c.replyScored(z.members(r, op.Has(ZReverse)), op.Has(ZWithScores))
	return nil
}

func zsetRemoveRange(c *call, op *Op) error {
	z := c.zset()
	r := z.ranksOf(op)
	z.removeRanks(r)
	c.reply.Count(r.len())
	return nil
}

func zsetPop(c *call, op *Op) error {
	z, fromEnd := c.zset(), op.Code == ZPopMax
	popped := poppedRanks(op, z.len(), fromEnd)
	if len(op.Ints) == 0 {
		c.reply.Begin(KindArray)
	} else {
		c.reply.Begin(KindPairs)
	}
	for member, score := range z.members(popped, fromEnd) {
		c.reply.Bulk(member)
		c.reply.Double(score)
	}
	c.reply.End()
	z.removeRanks(popped)
	return nil
}

func (c *call) replyScored(members iter.Seq2[[]byte, float64], withScores bool) {
	if withScores {
		c.reply.Begin(KindPairs)
	} else {
		c.reply.Begin(KindArray)
	}
	for member, score := range members {
		c.reply.Bulk(member)
		if withScores {
			c.reply.Double(score)
		}
	}
	c.reply.End()
}

// ranksOf returns the ranks of the members in an op's range. The op may give a range of scores, a lexicographical
// range, or a range of ranks.
func (z zset) ranksOf(op *Op) ranks {
	var from, to uint64
	switch {
	case op.Has(ZByScore):
		from = z.belowScore(op.Float(0), op.Has(ZMinOpen))
		to = z.belowScore(op.Float(1), !op.Has(ZMaxOpen))
	case op.Has(ZByLex):
		from = z.belowLexBound(op.Args[0], '(')
		to = z.belowLexBound(op.Args[1], '[')
	default:
		r := indexRanks(op.Int(0), op.Int(1), z.len())
		return ranks{0, z.len()}.window(r.from, r.len(), op.Has(ZReverse))
	}
	return ranks{from, max(from, to)}
}

// belowScore counts the members whose score is below the given score. If the argument orEqual is true, it also counts
// the members with exactly that score.
func (z zset) belowScore(score float64, orEqual bool) uint64 {
	switch {
	case orEqual && math.IsInf(score, 1):
		return z.len() // every score is <= +Inf, so no lookup is needed
	case orEqual:
		return z.below(sortable(score)+1, nil)
	}
	return z.below(sortable(score), nil)
}

// belowLexBound counts the members that sort before a ZRANGEBYLEX bound, such as "[a" or "(a". If the bound begins
// with the character orEqual, an equal member counts too. For example, with orEqual '[', the bound "[a" counts the
// members <= "a", and "(a" counts those < "a".
func (z zset) belowLexBound(bound []byte, orEqual byte) uint64 {
	switch {
	case bound[0] == '-', z.len() == 0:
		return 0
	case bound[0] == '+':
		return z.len()
	}
	member := bound[1:]
	if bound[0] == orEqual {
		// The code below counts the members < member. Appending a zero byte turns that comparison into <=.
		member = slices.Concat(member, []byte{0})
	}
	if lowest := z.scoreAt(0); lowest == z.scoreAt(z.len()-1) {
		return z.below(lowest, member)
	}
	// The members have different scores, so they may not be sorted by name. Redis leaves the result of ZRANGEBYLEX
	// unspecified in this case. Do a binary search by name anyway. As in Redis, the result is correct if the names
	// happen to be sorted.
	return uint64(sort.Search(int(z.len()), func(rank int) bool {
		other, _ := z.at(uint64(rank))
		return bytes.Compare(other, member) >= 0
	}))
}
