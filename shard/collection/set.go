package collection

import (
	"slices"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// These are the ops on a set. Each gives the same reply as the Redis command of the same name.
const (
	SAdd        Code = 48 // Args: members
	SRem        Code = 49 // Args: members
	SPop        Code = 50 // Ints: optional count
	SIsMember   Code = 51 // Args: member
	SMIsMember  Code = 52 // Args: members
	SCard       Code = 53
	SMembers    Code = 54
	SRandMember Code = 55 // Ints: optional count
	SScan       Code = 56 // Ints: cursor, count. The reply has the next cursor as an integer

	// These ops replace whatever the key holds with a set of the members in Args. The router has computed those
	// members.
	SInterStore Code = 57
	SUnionStore Code = 58
	SDiffStore  Code = 59
)

// The file hash_members.go describes how a set is stored.
var setLayout = layout{
	ops: []spec{
		setAddition(SAdd, "sadd", 0),
		setAddition(SInterStore, "sinterstore", replaces),
		setAddition(SUnionStore, "sunionstore", replaces),
		setAddition(SDiffStore, "sdiffstore", replaces),
		{code: SRem, name: "srem", event: "srem", does: writes, args: 1, run: removeMembers, remedy: fewerMembers},
		{code: SPop, name: "spop", event: "spop", does: reads | writes, valid: validPopCount, run: setPop},
		{code: SIsMember, name: "sismember", does: reads, args: 1, run: hasMember},
		{code: SMIsMember, name: "smismember", does: reads, args: 1, run: setHasMany, remedy: fewerMembers},
		{code: SCard, name: "scard", does: reads, run: countMembers},
		{code: SMembers, name: "smembers", does: reads, run: listMembers(KindSet, writeName)},
		{code: SRandMember, name: "srandmember", does: reads, run: setRandom},
		{code: SScan, name: "sscan", does: reads, ints: 2, run: scanMembers(writeName)},
	},
	dump:  dumpSet,
	load:  loadSet,
	check: checkMembers,
}

func setAddition(code Code, name string, also actions) spec {
	valid := func(op *Op) error { return checkNames(op.Args...) }
	return spec{code: code, name: name, event: name, does: writes | grows | also, args: 1, valid: valid, run: setAdd, remedy: fewerMembers}
}

func setAdd(c *call, op *Op) error {
	before := c.tree.Len()
	for _, member := range op.Args {
		key := memberKey(member)
		if _, found := c.tree.Get(key); !found {
			c.insertMember(key, nil)
		}
	}
	c.reply.Count(c.tree.Len() - before)
	return nil
}

func setPop(c *call, op *Op) error {
	size, count := c.tree.Len(), uint64(op.Int(0))
	switch {
	case len(op.Ints) == 0 && size == 0:
		c.reply.Null()
	case len(op.Ints) == 0:
		rank := c.random(size)
		writeName(&c.reply, c.tree.At(rank))
		c.tree.Remove(rank, rank+1)
	case count >= size:
		c.replyMembers(KindSet, c.tree.Ascend(0, size), writeName)
		c.tree.Remove(0, size)
	default:
		drawn, err := c.drawRanks(size, op.Int(0))
		if err != nil {
			return err
		}
		c.replyRanks(KindSet, drawn, writeName)
		slices.Sort(drawn)
		for _, rank := range slices.Backward(drawn) {
			c.tree.Remove(rank, rank+1)
		}
	}
	return nil
}

func setHasMany(c *call, op *Op) error {
	c.reply.Begin(KindArray)
	for _, member := range op.Args {
		_, found := c.tree.Get(memberKey(member))
		c.reply.Bool(found)
	}
	c.reply.End()
	return nil
}

func setRandom(c *call, op *Op) error { return c.replyRandomMembers(op, KindArray, writeName) }

func dumpSet(c *call, from uint64, add func(Element) bool) {
	c.dumpMembers(from, func(e tree.Entry) bool { return add(Element{memberName(e)}) })
}

func loadSet(c *call, e Element) error {
	if len(e) != 1 {
		return invalid("an element of a set is one member")
	}
	return c.loadMember(e[0], nil)
}
