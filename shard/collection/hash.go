package collection

import (
	"errors"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/number"
)

// These are the ops on a hash. Each gives the same reply as the Redis command of the same name.
const (
	HSet         Code = 16 // Args: field, value, ...
	HSetNX       Code = 17 // Args: field, value
	HDel         Code = 18 // Args: fields
	HIncrBy      Code = 19 // Args: field. Ints: increment
	HIncrByFloat Code = 20 // Args: field, increment
	HGet         Code = 21 // Args: field
	HMGet        Code = 22 // Args: fields
	HExists      Code = 23 // Args: field
	HStrLen      Code = 24 // Args: field
	HLen         Code = 25
	HKeys        Code = 26
	HVals        Code = 27
	HGetAll      Code = 28
	HRandField   Code = 29 // Ints: optional count. Flags: HashWithValues
	HScan        Code = 30 // Ints: cursor, count. The reply has the next cursor as an integer
)

// HashWithValues makes HRandField return each field together with its value, if the op has a count.
const HashWithValues = 1

// The files hash_members.go and hash_expiry.go describe how a hash is stored.
var hashLayout = layout{
	ops: []spec{
		{code: HSet, name: "hset", event: "hset", does: writes | grows, args: 2, valid: validFields, run: hashSet, remedy: fewerMembers},
		{code: HSetNX, name: "hsetnx", event: "hset", does: writes | grows, args: 2, valid: validFields, run: hashSetIfAbsent},
		{code: HDel, name: "hdel", event: "hdel", does: writes, args: 1, run: removeMembers, remedy: fewerMembers},
		{code: HIncrBy, name: "hincrby", event: "hincrby", does: reads | writes | grows, ints: 1, args: 1, valid: validField, run: hashIncrement},
		{code: HIncrByFloat, name: "hincrbyfloat", event: "hincrbyfloat", does: reads | writes | grows, args: 2, valid: validField, run: hashIncrementFloat},
		{code: HGet, name: "hget", does: reads, args: 1, run: hashGet},
		{code: HMGet, name: "hmget", does: reads, args: 1, run: hashGetMany, remedy: fewerMembers},
		{code: HExists, name: "hexists", does: reads, args: 1, run: hasMember},
		{code: HStrLen, name: "hstrlen", does: reads, args: 1, run: hashValueLength},
		{code: HLen, name: "hlen", does: reads, run: countMembers},
		{code: HKeys, name: "hkeys", does: reads, run: listMembers(KindArray, writeName)},
		{code: HVals, name: "hvals", does: reads, run: listMembers(KindArray, writeFieldValue)},
		{code: HGetAll, name: "hgetall", does: reads, run: listMembers(KindMap, writeField)},
		{code: HRandField, name: "hrandfield", does: reads, run: hashRandom},
		{code: HScan, name: "hscan", does: reads, ints: 2, run: scanFields},
		{code: HExpire, name: "hexpire", event: "hexpire", does: writes | grows, ints: 1, args: 1, run: hashExpire, remedy: fewerMembers},
		{code: HPersist, name: "hpersist", event: "hpersist", does: writes, args: 1, run: hashPersist, remedy: fewerMembers},
		{code: HPTTL, name: "hpttl", does: reads, args: 1, run: hashExpiries, remedy: fewerMembers},
		{code: HPExpiresAt, name: "hpexpiretime", does: reads, args: 1, run: hashExpiries, remedy: fewerMembers},
		{code: HReap, name: "hreap", event: "hexpired", does: writes, run: hashReap},
	},
	size:  (*call).members,
	dump:  dumpHash,
	load:  loadHash,
	check: checkHash,
}

func validField(op *Op) error { return checkNames(op.Args[0]) }

func validFields(op *Op) error {
	if len(op.Args)%2 != 0 {
		return invalid("a field has no value")
	}
	for i := 0; i < len(op.Args); i += 2 {
		if err := checkField(level.Newest, op.Args[i], op.Args[i+1]); err != nil {
			return err
		}
	}
	return nil
}

type field struct {
	key    []byte
	entry  tree.Entry
	exists bool
}

func (c *call) findField(name []byte) field {
	f := field{key: memberKey(name)}
	f.entry, f.exists = c.tree.Get(f.key)
	return f
}

func (f field) value() []byte {
	if !f.exists {
		return nil
	}
	return fieldValue(f.entry)
}

func fieldValue(e tree.Entry) []byte {
	_, length := insertionOf(e)
	return e.Value()[max(0, length):]
}

// setField sets the value of a field. An existing field keeps its place in the order of insertion.
func (c *call) setField(f field, value []byte) {
	if !f.exists {
		c.insertMember(f.key, value)
		return
	}
	insertion, _ := insertionOf(f.entry)
	c.putMember(f.key, insertion, value)
}

func writeFieldValue(b *Builder, e tree.Entry) { b.Bulk(fieldValue(e)) }

func writeField(b *Builder, e tree.Entry) {
	writeName(b, e)
	writeFieldValue(b, e)
}

func hashSet(c *call, op *Op) error {
	before := c.members()
	for i := 0; i < len(op.Args); i += 2 {
		f := c.findField(op.Args[i])
		c.setField(f, op.Args[i+1])
		c.clearExpiry(f.key)
	}
	c.reply.Count(c.members() - before)
	return nil
}

func hashSetIfAbsent(c *call, op *Op) error {
	f := c.findField(op.Args[0])
	if !f.exists {
		c.setField(f, op.Args[1])
	}
	c.reply.Bool(!f.exists)
	return nil
}

func hashIncrement(c *call, op *Op) error {
	f := c.findField(op.Args[0])
	text, sum, err := number.AddInteger(f.value(), f.exists, op.Int(0))
	switch {
	case errors.Is(err, number.ErrOverflow):
		return failed("ERR increment or decrement would overflow")
	case err != nil:
		return failed("ERR hash value is not an integer")
	}
	c.setField(f, text)
	c.reply.Int(sum)
	return nil
}

func hashIncrementFloat(c *call, op *Op) error {
	f := c.findField(op.Args[0])
	sum, err := number.AddFloat(f.value(), f.exists, op.Args[1])
	switch {
	case err == nil:
		c.setField(f, sum)
		c.reply.Bulk(sum)
		return nil
	case !number.IsFloat(op.Args[1]):
		return failed("ERR value is not a valid float")
	case errors.Is(err, number.ErrOverflow), number.IsInfinity(f.value()):
		return failed("ERR increment would produce NaN or Infinity")
	}
	return failed("ERR hash value is not a float")
}

func hashGet(c *call, op *Op) error {
	c.replyField(op.Args[0])
	return nil
}

func hashGetMany(c *call, op *Op) error {
	c.reply.Begin(KindArray)
	for _, name := range op.Args {
		c.replyField(name)
	}
	c.reply.End()
	return nil
}

func (c *call) replyField(name []byte) {
	f := c.findField(name)
	if !f.exists {
		c.reply.Null()
		return
	}
	c.reply.Bulk(f.value())
}

func hashValueLength(c *call, op *Op) error {
	size := 0
	if f := c.findField(op.Args[0]); f.exists {
		_, length := insertionOf(f.entry)
		size = f.entry.Size() - length
	}
	c.reply.Int(int64(size))
	return nil
}

func hashRandom(c *call, op *Op) error {
	if op.Has(HashWithValues) {
		return c.replyRandomMembers(op, KindPairs, writeField)
	}
	return c.replyRandomMembers(op, KindArray, writeName)
}

func dumpHash(c *call, from uint64, add func(Element) bool) {
	c.dumpMembers(from, func(e tree.Entry) bool { return add(c.withExpiry(Element{memberName(e), fieldValue(e)}, e.Key())) })
}

func loadHash(c *call, e Element) error {
	expires := len(e) == 3 && c.level >= past.FieldExpiry
	if len(e) != 2 && !expires {
		return invalid("an element of a hash is a field and a value")
	}
	if err := c.loadMember(e[0], e[1]); err != nil || !expires {
		return err
	}
	return c.loadExpiry(e)
}
