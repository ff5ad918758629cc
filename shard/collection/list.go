package collection

import (
	"fmt"
	"iter"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// The ops of lists. An index counts from the end if it is negative, and a range of indexes includes
// both ends. The replies are those of the Redis commands.
const (
	// LPush and RPush add the elements in Args, one after another. They accept the flag ListIfExists.
	LPush Code = 80
	RPush Code = 81
	// LPop and RPop return one element. If Ints[0] is given, they return an array of up to that many elements.
	LPop Code = 82
	RPop Code = 83
	LLen Code = 84
	// LRange returns the elements at the indexes from Ints[0] to Ints[1]. LTrim keeps only those elements.
	LRange Code = 85
	LTrim  Code = 86
	// LIndex returns the element at Ints[0], and LSet replaces it with Args[0].
	LIndex Code = 87
	LSet   Code = 88
	// LInsert puts Args[1] before the first element that equals Args[0]. It accepts the flag ListAfter.
	LInsert Code = 89
	// LRem removes up to Ints[0] elements that equal Args[0]. A negative Ints[0] removes from the end of the list,
	// and zero removes all matches.
	LRem Code = 90
	// LPos returns the index of an element that equals Args[0]. Ints holds the Redis options RANK, MAXLEN and
	// optionally COUNT. With COUNT, the reply is an array of indexes.
	LPos Code = 91
	// SortStore stores the result of SORT ... STORE. It replaces whatever the key holds with a list of the elements
	// in Args.
	SortStore Code = 92
	// LLocate takes the arguments of LRem, and returns where its matches are, as one string for [Op.Located].
	LLocate Code = 93
)

// These are the bits of Op.Flags for ops on lists.
const (
	// ListIfExists makes a push do nothing if the key is absent, as LPUSHX and RPUSHX do.
	ListIfExists uint32 = 1 << iota
	// ListAfter makes LINSERT put the new element after the pivot element, instead of before it.
	ListAfter
)

// A list is stored in a B+tree whose entries have no keys. An entry's position in the tree is the element's index in
// the list (C3).
var listLayout = layout{
	ops: []spec{
		{code: LPush, name: "lpush", event: "lpush", does: writes | grows, args: 1, valid: validListValues, run: listPush},
		{code: RPush, name: "rpush", event: "rpush", does: writes | grows, args: 1, valid: validListValues, run: listPush},
		{code: SortStore, name: "sortstore", event: "sortstore", does: writes | grows | replaces, args: 1, valid: validListValues, run: listPush},
		{code: LPop, name: "lpop", event: "lpop", does: reads | writes, valid: validPopCount, run: listPop},
		{code: RPop, name: "rpop", event: "rpop", does: reads | writes, valid: validPopCount, run: listPop},
		{code: LLen, name: "llen", does: reads, run: listLen},
		{code: LRange, name: "lrange", does: reads, ints: 2, run: listRange, remedy: smallerRange},
		{code: LTrim, name: "ltrim", event: "ltrim", does: writes, ints: 2, run: listTrim},
		{code: LIndex, name: "lindex", does: reads, ints: 1, run: listIndex},
		{code: LSet, name: "lset", event: "lset", does: writes | grows, ints: 1, args: 1, valid: validListValues, run: listSet},
		{
			code: LInsert, name: "linsert", event: "linsert", does: writes | grows, args: 2, valid: validListValues,
			run: listInsert, remedy: "the pivot is too far from the head, or absent; keep a long ordered sequence in a sorted set",
		},
		{
			code: LRem, name: "lrem", event: "lrem", does: writes, ints: 1, args: 1,
			run: listRemove, remedy: "give a count, which is negative to search from the tail, or keep the elements in a sorted set",
		},
		{
			code: LPos, name: "lpos", does: reads, ints: 2, args: 1, valid: validListPositions,
			run: listPositions, remedy: "give MAXLEN, or a negative RANK to search from the tail",
		},
		{
			code: LLocate, name: "llocate", does: reads | outsideLog, ints: 1, args: 1,
			run: listLocate, remedy: "keep so many elements in a sorted set",
		},
	},
	dump:  dumpList,
	load:  loadList,
	check: checkList,
}

func validListValues(op *Op) error { return checkValues(op.Args...) }

func listPush(c *call, op *Op) error {
	if !c.exists && op.Has(ListIfExists) {
		c.reply.Int(0)
		return nil
	}
	for _, value := range op.Args {
		at := c.tree.Len()
		if op.Code == LPush {
			at = 0
		}
		c.tree.InsertAt(at, value)
	}
	c.reply.Count(c.tree.Len())
	return nil
}

func listPop(c *call, op *Op) error {
	fromEnd := op.Code == RPop
	popped := poppedRanks(op, c.tree.Len(), fromEnd)
	switch {
	case len(op.Ints) == 0 && !c.exists:
		c.reply.Null()
	case len(op.Ints) == 0:
		c.reply.Bulk(c.tree.At(popped.from).Value())
	case !c.exists:
		c.reply.NullArray()
	default:
		c.replyValues(c.walk(popped, fromEnd))
	}
	c.tree.Remove(popped.from, popped.to)
	return nil
}

func listLen(c *call, _ *Op) error {
	c.reply.Count(c.tree.Len())
	return nil
}

func listRange(c *call, op *Op) error {
	r := indexRanks(op.Int(0), op.Int(1), c.tree.Len())
	c.expectElements(r.len(), elementBytes)
	c.replyValues(c.walk(r, false))
	return nil
}

func (c *call) replyValues(entries iter.Seq[tree.Entry]) {
	c.reply.Begin(KindArray)
	for e := range entries {
		c.reply.Bulk(e.Value())
	}
	c.reply.End()
}

func listTrim(c *call, op *Op) error {
	kept := indexRanks(op.Int(0), op.Int(1), c.tree.Len())
	c.tree.Remove(kept.to, c.tree.Len())
	c.tree.Remove(0, kept.from)
	c.reply.OK()
	return nil
}

func listIndex(c *call, op *Op) error {
	if rank, ok := indexRank(op.Int(0), c.tree.Len()); ok {
		c.reply.Bulk(c.tree.At(rank).Value())
	} else {
		c.reply.Null()
	}
	return nil
}

func listSet(c *call, op *Op) error {
	rank, ok := indexRank(op.Int(0), c.tree.Len())
	switch {
	case !c.exists:
		return failed("ERR no such key")
	case !ok:
		return failed("ERR index out of range")
	}
	c.tree.SetAt(rank, op.Args[0])
	c.reply.OK()
	return nil
}

func dumpList(c *call, from uint64, add func(Element) bool) {
	for e := range c.tree.Ascend(from, c.tree.Len()) {
		if !add(Element{e.Value()}) {
			return
		}
	}
}

func loadList(c *call, e Element) error {
	if len(e) != 1 {
		return invalid("an element of a list has %d words instead of one", len(e))
	}
	if err := checkValues(e[0]); err != nil {
		return err
	}
	c.tree.InsertAt(c.tree.Len(), e[0])
	return nil
}

func checkList(c *call) error {
	for e := range c.tree.Ascend(0, c.tree.Len()) {
		if len(e.Key()) > 0 {
			return fmt.Errorf("%w: an element of a list has the key %.64q", ErrCorrupt, e.Key())
		}
	}
	return nil
}
