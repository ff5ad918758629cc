package commands

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

func planBitCount(p *Planner, args [][]byte) Reply {
	op, errText := parseBitRange(collection.BitCount, args[2:])
	switch start, end := op.Int(0), op.Int(1); {
	case errText != "":
		return Fails(errText)
	case end < start && start < 0: // as in Redis, even if both lie before the string
		p.Head(args[1])
		return replyNoBits
	}
	return p.op(args[1], op)
}

var replyNoBits = onString(func(w *wire.Writer, _ []*kvpb.Response) { w.Int(0) })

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
		return Fails(errText)
	}
	op.Ints = append(op.Ints, bit)
	return p.op(args[1], op)
}

// parseBitRange turns the arguments [start [end [BYTE | BIT]]] into an op.
func parseBitRange(code collection.Code, args [][]byte) (op collection.Op, errText string) {
	op = collection.Op{Code: code, Ints: []int64{0, -1}}
	if len(args) > 3 {
		return op, ErrSyntax
	}
	switch {
	case len(args) < 3, wire.Lower(args[2]) == "byte":
	case wire.Lower(args[2]) == "bit":
		op.Flags |= collection.RangeInBits
	default:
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
		op.Flags |= collection.RangeHasEnd
	}
	return op, ""
}
