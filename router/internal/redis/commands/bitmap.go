package commands

import (
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

const (
	errBitOffset = "ERR bit offset is not an integer or out of range"
	errBit       = "ERR bit is not an integer or out of range"
)

func bitCommands() []Row {
	const (
		whole  = "O(N) where N is the length of the value"
		ranged = "O(N) where N is the length of the range"
		each   = "O(1) for each subcommand"
	)
	row := rowsOf("bitmap")
	return []Row{
		{
			Name: "setbit", Arity: 4, Flags: "write denyoom", Keys: OneKey, Categories: "bitmap", Group: "bitmap", Since: "2.2.0",
			Complexity: "O(1)", Summary: "Set or clear one bit of a value", Plan: planSetBit,
		},
		{
			Name: "getbit", Arity: 3, Flags: "readonly fast", Keys: OneKey, Categories: "bitmap", Group: "bitmap", Since: "2.2.0",
			Complexity: "O(1)", Summary: "Get one bit of a value", Plan: planGetBit,
		},
		row("bitcount", -2, "readonly", "2.6.0", ranged, "Count the set bits of a value", planBitCount),
		row("bitpos", -3, "readonly", "2.8.7", ranged, "Find the first set or clear bit of a value", planBitPos),
		row("bitop", -4, "write denyoom", "2.6.0", whole, "Combine values bit by bit, and store the result", planBitOp).on(keyRange(2, -1, 1)),
		row("bitfield", -2, "write denyoom", "3.2.0", each, "Get, set and increment integers within a value", planBitField(true)),
		row("bitfield_ro", -2, "readonly fast", "6.0.0", each, "Get integers within a value", planBitField(false)),
	}
}

func planSetBit(p *Planner, args [][]byte) Reply {
	offset, ok := parseBitOffset(args[2])
	if !ok {
		return Fails(errBitOffset)
	}
	if bit := string(args[3]); bit != "0" && bit != "1" {
		return Fails(errBit)
	}
	op := func() collection.Op {
		return collection.Op{Code: collection.SetBit, Ints: []int64{offset, int64(args[3][0] - '0')}}
	}
	if offset/8 >= MaxValueBytes {
		return p.op(args[1], op())
	}
	p.write(&write.Write{Op: shardcmd.SetBit, Key: args[1], Number: offset, Value: args[3]})
	return p.editAtOffset(args[1], op, replyNumber)
}

func planGetBit(p *Planner, args [][]byte) Reply {
	offset, ok := parseBitOffset(args[2])
	if !ok {
		return Fails(errBitOffset)
	}
	return p.op(args[1], collection.Op{Code: collection.GetBit, Ints: []int64{offset}})
}

func parseBitOffset(arg []byte) (int64, bool) {
	offset, ok := wire.ParseInt(arg)
	return offset, ok && offset >= 0 && offset/8 < redisValueBytes
}
