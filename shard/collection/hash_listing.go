package collection

import (
	"cmp"
	"iter"
	"slices"

	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/number"
)

// This file builds the replies that list several elements of a hash or set: all elements, one step of a scan, or
// random elements.

// memberWriter adds one hash field or set member to a reply. Depending on the command, it writes the name, the value
// or both.
type memberWriter func(*Builder, tree.Entry)

func writeName(b *Builder, e tree.Entry) { b.Bulk(memberName(e)) }

func listMembers(kind Kind, write memberWriter) func(*call, *Op) error {
	return func(c *call, _ *Op) error {
		c.expectElements(c.members(), sortedElementBytes)
		c.replyMembers(kind, c.tree.Ascend(0, c.members()), write)
		return nil
	}
}

// scanMembers returns the function that runs HSCAN or SSCAN. As in Redis, each reply holds the next cursor and one
// page of elements.
func scanMembers(write memberWriter) func(*call, *Op) error {
	return func(c *call, op *Op) error {
		var step []tree.Entry
		next := c.scanNames("", c.members(), uint64(op.Int(0)), uint64(op.Int(1)), func(e tree.Entry) { step = append(step, e) })
		c.reply.Begin(KindArray)
		c.reply.Count(next)
		c.replyMembers(KindArray, slices.Values(step), write)
		c.reply.End()
		return nil
	}
}

// replyMembers adds the entries to the reply as one array, set or map, sorted by listingOrder. It encodes the entries
// before it sorts them. Encoded entries take far less memory than tree.Entry values, and a reply that is too large is
// detected early.
func (c *call) replyMembers(kind Kind, entries iter.Seq[tree.Entry], write memberWriter) {
	unsorted, starts := Builder{limit: c.reply.limit}, []int{0}
	if c.long {
		unsorted.grows = c.reply.grows
	}
	order := c.listingOrder(func(yield func(tree.Entry) bool) {
		for e := range entries {
			write(&unsorted, e)
			starts = append(starts, len(unsorted.Reply()))
			if !yield(e) {
				return
			}
		}
	})
	if c.long {
		c.reply.grow(len(unsorted.Reply()) + smallReplyBytes)
	}
	c.reply.Begin(kind)
	for _, p := range order {
		for rest := unsorted.Reply()[starts[p.index]:starts[p.index+1]]; len(rest) > 0; {
			var v Value
			v, rest = rest.Next()
			c.reply.Value(v)
		}
	}
	c.reply.End()
}

// listed holds what is needed to sort one element of a hash or set for a reply. "index" is its position before
// sorting, "insertion" is its place in the order of insertion, and "integer" is its value if that is an integer.
type listed struct {
	index     int
	insertion uint64
	integer   int64
}

// listingOrder returns the order in which a reply lists the entries. A set of integers is sorted by value. Anything
// else is listed in order of insertion.
func (c *call) listingOrder(entries iter.Seq[tree.Entry]) (order []listed) {
	byValue := c.typ == Set
	for e := range entries {
		p := listed{index: len(order)}
		p.insertion, _ = insertionOf(e)
		if byValue {
			p.integer, byValue = number.ParseInteger(nameOf("", e.KeyPrefix())) // the prefix of a long name is too long for one
		}
		order = append(order, p)
	}
	slices.SortFunc(order, func(a, b listed) int {
		if byValue {
			return cmp.Compare(a.integer, b.integer)
		}
		return cmp.Compare(a.insertion, b.insertion)
	})
	return order
}

// replyRandomMembers serves HRANDFIELD and SRANDMEMBER. A negative count allows repetitions.
func (c *call) replyRandomMembers(op *Op, kind Kind, write memberWriter) error {
	size, count := c.members(), op.Int(0)
	switch {
	case len(op.Ints) == 0 && size == 0:
		c.reply.Null()
	case len(op.Ints) == 0:
		writeName(&c.reply, c.tree.At(c.random(size)))
	case size == 0, count >= int64(size):
		c.replyMembers(kind, c.tree.Ascend(0, size), write)
	default:
		drawn, err := c.drawRanks(size, count)
		if err != nil {
			return err
		}
		c.replyRanks(kind, drawn, write)
	}
	return nil
}

func (c *call) replyRanks(kind Kind, drawn []uint64, write memberWriter) {
	c.reply.Begin(kind)
	for _, rank := range drawn {
		write(&c.reply, c.tree.At(rank))
	}
	c.reply.End()
}
