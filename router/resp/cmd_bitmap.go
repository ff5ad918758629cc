package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

const (
	errBitOffset = "ERR bit offset is not an integer or out of range"
	errBit       = "ERR bit is not an integer or out of range"
)

// bitCommands are those of Redis's bitmap group.
func bitCommands() []command {
	const whole = "O(N) where N is the length of the value"
	row := rowsOf("bitmap")
	return []command{
		{
			name: "setbit", arity: 4, flags: "write denyoom", keys: oneKey, categories: "bitmap", group: "bitmap", since: "2.2.0",
			complexity: whole, summary: "Set or clear one bit of a value", plan: planSetBit,
		},
		{
			name: "getbit", arity: 3, flags: "readonly fast", keys: oneKey, categories: "bitmap", group: "bitmap", since: "2.2.0",
			complexity: whole, summary: "Get one bit of a value", plan: planGetBit,
		},
		row("bitcount", -2, "readonly", "2.6.0", whole, "Count the set bits of a value", planBitCount),
		row("bitpos", -3, "readonly", "2.8.7", whole, "Find the first set or clear bit of a value", planBitPos),
		row("bitop", -4, "write denyoom", "2.6.0", whole, "Combine values bit by bit, and store the result", planBitOp).on(keyRange(2, -1, 1)),
		row("bitfield", -2, "write denyoom", "3.2.0", whole, "Get, set and increment integers within a value", planBitField(true)),
		row("bitfield_ro", -2, "readonly fast", "6.0.0", whole, "Get integers within a value", planBitField(false)),
	}
}

func planSetBit(p *planner, args [][]byte) reply {
	offset, ok := parseBitOffset(args[2])
	if !ok {
		return fails(errBitOffset)
	}
	if bit := string(args[3]); bit != "0" && bit != "1" {
		return fails(errBit)
	}
	p.write(&write.Write{Op: shardcmd.SetBit, Key: args[1], Number: offset, Value: args[3]})
	return replyNumber
}

func planGetBit(p *planner, args [][]byte) reply {
	offset, ok := parseBitOffset(args[2])
	if !ok {
		return fails(errBitOffset)
	}
	p.get(args[1])
	return onSuccess(func(w *writer, responses []*kvpb.Response) {
		w.truth(bitAt(responses[0].GetGet().GetValue(), offset) == 1)
	})
}

func parseBitOffset(arg []byte) (int64, bool) {
	offset, ok := parseInt(arg)
	return offset, ok && offset >= 0 && offset/8 < maxValueBytes
}
