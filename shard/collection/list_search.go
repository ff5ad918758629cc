package collection

import (
	"bytes"
	"iter"
	"math"
	"slices"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// LINSERT, LREM and LPOS search a list for a value. They scan from one end of the list, and stop as soon as they have
// enough matches. Only the scanned elements count towards the limit on an op's work (C11).

// matches yields the indexes of the list elements that equal a value. It searches from the start, or from the end if
// fromEnd is true. It examines at most "depth" elements.
func (c *call) matches(value []byte, fromEnd bool, depth uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		size := c.tree.Len()
		passed := uint64(0)
		for e := range c.walk(ranks{0, size}.window(0, depth, fromEnd), fromEnd) {
			rank := passed
			if fromEnd {
				rank = size - 1 - passed
			}
			if holds(e, value) && !yield(rank) {
				return
			}
			passed++
		}
	}
}

// holds reports whether a list element equals the value. A large element is stored separately, so holds reads it only
// if its length and first bytes match.
func holds(e tree.Entry, value []byte) bool {
	return e.Size() == len(value) && bytes.HasPrefix(value, e.Prefix()) && bytes.Equal(e.Value(), value)
}

func listInsert(c *call, op *Op) error {
	rank, found := uint64(0), false
	for rank = range c.matches(op.Args[0], false, math.MaxUint64) {
		found = true
		break
	}
	switch {
	case !c.exists:
		c.reply.Int(0)
		return nil
	case !found:
		c.reply.Int(-1)
		return nil
	case op.Has(ListAfter):
		rank++
	}
	c.tree.InsertAt(rank, op.Args[1])
	c.reply.Count(c.tree.Len())
	return nil
}

func listRemove(c *call, op *Op) error {
	fromEnd, most := op.Int(0) < 0, magnitude(op.Int(0))
	var runs []ranks // ranges of adjacent matches; each is removed in one call
	removed := uint64(0)
	for rank := range c.matches(op.Args[0], fromEnd, math.MaxUint64) {
		switch last := len(runs) - 1; {
		case last >= 0 && runs[last].to == rank:
			runs[last].to++
		case last >= 0 && runs[last].from == rank+1:
			runs[last].from--
		default:
			runs = append(runs, ranks{rank, rank + 1})
		}
		removed++
		if removed == most {
			break
		}
	}
	if !fromEnd {
		slices.Reverse(runs) // Remove from back to front, because a removal shifts the elements after it.
	}
	for _, r := range runs {
		c.tree.Remove(r.from, r.to)
	}
	c.reply.Count(removed)
	return nil
}

func validListPositions(op *Op) error {
	if op.Int(0) == 0 || op.Int(1) < 0 || op.Int(2) < 0 {
		return invalid("the rank, length or count of lpos is out of range")
	}
	return nil
}

func listPositions(c *call, op *Op) error {
	fromEnd, skip := op.Int(0) < 0, magnitude(op.Int(0))-1
	depth := uint64(op.Int(1))
	if depth == 0 {
		depth = math.MaxUint64
	}
	asArray, most := len(op.Ints) > 2, uint64(1)
	if asArray {
		most = uint64(op.Int(2))
		c.reply.Begin(KindArray)
	}
	found := uint64(0)
	for rank := range c.matches(op.Args[0], fromEnd, depth) {
		if skip > 0 {
			skip--
			continue
		}
		c.reply.Count(rank)
		found++
		if found == most {
			break
		}
	}
	switch {
	case asArray:
		c.reply.End()
	case found == 0:
		c.reply.Null()
	}
	return nil
}
