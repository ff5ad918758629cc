package collection

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// LINSERT, LREM and LPOS search a list for a value. They scan from one end of the list, and stop as soon as they have
// enough matches. Only the scanned elements count towards the limit on an op's work (C11).

// shortSearchWork is the work after which a search with [Stored.Short] gives up (C35). It takes some tens of
// milliseconds, for which the shard's other writes wait.
var shortSearchWork = threshold.Size{Normal: 4 << 20, Tiny: 2 << 10}

// Searches reports whether the op searches a list.
func (c Code) Searches() bool { return c == LRem || c == LInsert || c == LPos }

// Locator returns the op that does the search of LRem, LInsert or LPos, and changes nothing.
func (op *Op) Locator() Op {
	switch op.Code {
	case LRem:
		return Op{Code: LLocate, Ints: op.Ints[:1], Args: op.Args[:1]}
	case LInsert:
		return Op{Code: LLocate, Ints: []int64{1}, Args: op.Args[:1]}
	default:
		return *op
	}
}

// Located returns an LRem or LInsert that need not search. It may run only on the version of the list in which
// [Op.Locator] has found the given matches.
func (op *Op) Located(matches []byte) Op {
	located := *op
	located.Flags |= listLocated
	located.Args = append(slices.Clip(op.Args), matches)
	return located
}

// matches yields the indexes of the list elements that equal a value. It searches from the start, or from the end if
// fromEnd is true. It examines at most "depth" elements.
func (c *call) matches(value []byte, fromEnd bool, depth uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		size := c.tree.Len()
		passed := uint64(0)
		for e := range c.walk(ranks{0, size}.window(0, depth, fromEnd), fromEnd) {
			if c.short && c.tree.Work() > shortSearchWork.Get() {
				tree.Abort(errLongSearch)
			}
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

// locate returns the ascending ranges of the matches that LREM with this count removes.
func (c *call) locate(op *Op, count int64) (runs []ranks) {
	if c.hasHint(op, listLocated) {
		return parseRuns(op.Args[len(op.Args)-1], c.tree.Len())
	}
	found := uint64(0)
	for rank := range c.matches(op.Args[0], count < 0, math.MaxUint64) {
		switch last := len(runs) - 1; {
		case last >= 0 && runs[last].to == rank:
			runs[last].to++
		case last >= 0 && runs[last].from == rank+1:
			runs[last].from--
		default:
			runs = append(runs, ranks{rank, rank + 1})
		}
		if c.long {
			c.expectElements(uint64(len(runs)), sortedElementBytes)
		}
		found++
		if found == magnitude(count) {
			break
		}
	}
	if count < 0 {
		slices.Reverse(runs)
	}
	return runs
}

// listLocate encodes each range as its distance from the previous one, and its length.
func listLocate(c *call, op *Op) error {
	var encoded []byte
	end := uint64(0)
	for _, r := range c.locate(op, op.Int(0)) {
		encoded = binary.AppendUvarint(binary.AppendUvarint(encoded, r.from-end), r.len())
		end = r.to
	}
	c.reply.Bulk(encoded)
	return nil
}

func parseRuns(encoded []byte, size uint64) (runs []ranks) {
	d, end := decoder{rest: encoded}, uint64(0)
	for len(d.rest) > 0 {
		gap, length := d.number(), d.number()
		if d.failed || length == 0 || gap > size-end || length > size-end-gap {
			tree.Abort(invalid("the matches of a search lie outside the list"))
		}
		end += gap + length
		runs = append(runs, ranks{end - length, end})
	}
	return runs
}

func listInsert(c *call, op *Op) error {
	switch pivot := c.locate(op, 1); {
	case !c.exists:
		c.reply.Int(0)
		return nil
	case len(pivot) == 0:
		c.reply.Int(-1)
		return nil
	case op.Has(ListAfter):
		c.tree.InsertAt(pivot[0].to, op.Args[1])
	default:
		c.tree.InsertAt(pivot[0].from, op.Args[1])
	}
	c.reply.Count(c.tree.Len())
	return nil
}

func listRemove(c *call, op *Op) error {
	removed := uint64(0)
	for _, r := range slices.Backward(c.locate(op, op.Int(0))) { // a removal shifts the elements after it
		c.tree.Remove(r.from, r.to)
		removed += r.len()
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
