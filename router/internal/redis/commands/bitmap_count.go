package commands

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// planBitCount plans BITCOUNT. As in Redis 7.2, BITCOUNT and BITPOS check their range only if the key exists.
func planBitCount(p *Planner, args [][]byte) Reply {
	op, errText := parseBitRange(collection.BitCount, args[2:])
	switch start, end := op.Int(0), op.Int(1); {
	case end < start && start < 0:
		return p.byPresence(args[1], intValue(0), intValue(0))
	case errText != "":
		return p.byPresence(args[1], errorValue(errText), intValue(0))
	}
	return p.stringOp(args[1], op)
}

func planBitPos(p *Planner, args [][]byte) Reply {
	bit, ok := wire.ParseInt(args[2])
	switch {
	case !ok:
		return Fails(ErrNotInteger)
	case bit != 0 && bit != 1:
		return Fails("ERR The bit argument must be 1 or 0.")
	}
	op, errText := parseBitRange(collection.BitPos, args[3:])
	if errText != "" {
		// A missing key counts as all zeros: its first 0 is at 0, and a search for 1 returns -1.
		return p.byPresence(args[1], errorValue(errText), intValue(-bit))
	}
	op.Ints = append(op.Ints, bit)
	return p.stringOp(args[1], op)
}

// parseBitRange turns the arguments [start [end [BYTE | BIT]]] into an op.
func parseBitRange(code collection.Code, args [][]byte) (op collection.Op, errText string) {
	op = collection.Op{Code: code, Ints: []int64{0, -1}}
	if len(args) > 3 {
		return op, ErrSyntax
	}
	for i := range min(2, len(args)) {
		n, ok := wire.ParseInt(args[i])
		if !ok {
			return op, ErrNotInteger
		}
		op.Ints[i] = n
	}
	if len(args) >= 2 {
		op.Flags = collection.RangeHasEnd
	}
	switch {
	case len(args) < 3, wire.Lower(args[2]) == "byte":
	case wire.Lower(args[2]) == "bit":
		op.Flags |= collection.RangeInBits
	default:
		return op, ErrSyntax
	}
	return op, ""
}

// byPresence plans a command on a string whose reply depends only on whether the key exists.
func (p *Planner) byPresence(key []byte, ifFound, ifAbsent collection.Value) Reply {
	p.Head(key)
	return onString(func(w *wire.Writer, responses []*kvpb.Response) {
		if responses[0].GetGet().GetFound() {
			writeValue(w, ifFound)
		} else {
			writeValue(w, ifAbsent)
		}
	})
}
