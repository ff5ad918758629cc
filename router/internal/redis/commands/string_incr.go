package commands

import (
	"bytes"
	"math"
	"strconv"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func numberCommands() []Row {
	return []Row{
		{
			Name: "incr", Arity: 2, Flags: "write denyoom fast", Keys: OneKey, Categories: "string", Group: "string", Since: "1.0.0",
			Complexity: "O(1)", Summary: "Add one to an integer", Plan: planIncrement(1),
		},
		{
			Name: "decr", Arity: 2, Flags: "write denyoom fast", Keys: OneKey, Categories: "string", Group: "string", Since: "1.0.0",
			Complexity: "O(1)", Summary: "Subtract one from an integer", Plan: planIncrement(-1),
		},
		{
			Name: "incrby", Arity: 3, Flags: "write denyoom fast", Keys: OneKey, Categories: "string", Group: "string", Since: "1.0.0",
			Complexity: "O(1)", Summary: "Add to an integer", Plan: planIncrementBy(1),
		},
		{
			Name: "decrby", Arity: 3, Flags: "write denyoom fast", Keys: OneKey, Categories: "string", Group: "string", Since: "1.0.0",
			Complexity: "O(1)", Summary: "Subtract from an integer", Plan: planIncrementBy(-1),
		},
		{
			Name: "incrbyfloat", Arity: 3, Flags: "write denyoom fast", Keys: OneKey, Categories: "string", Group: "string", Since: "2.6.0",
			Complexity: "O(1)", Summary: "Add to a number", Plan: planIncrementFloat,
		},
	}
}

func planIncrement(delta int64) func(*Planner, [][]byte) Reply {
	return func(p *Planner, args [][]byte) Reply {
		p.write(&write.Write{Op: shardcmd.Increment, Key: args[1], Number: delta})
		return replyNumber
	}
}

func planIncrementBy(sign int64) func(*Planner, [][]byte) Reply {
	return func(p *Planner, args [][]byte) Reply {
		delta, ok := wire.ParseInt(args[2])
		switch {
		case !ok:
			return Fails(ErrNotInteger)
		case sign < 0 && delta == math.MinInt64:
			return Fails("ERR decrement would overflow")
		}
		p.write(&write.Write{Op: shardcmd.Increment, Key: args[1], Number: sign * delta})
		return replyNumber
	}
}

var replyNumber = onNumber(ErrNotInteger, onSuccess(func(w *wire.Writer, responses []*kvpb.Response) {
	w.Int(write.ResultOf(responses[0]).Number)
}))

func planIncrementFloat(p *Planner, args [][]byte) Reply {
	if !isFloat(args[2]) {
		return Fails(errNotFloat)
	}
	p.write(&write.Write{Op: shardcmd.IncrementFloat, Key: args[1], Value: args[2]})
	return replyFloat
}

var replyFloat = onReason(kvpb.Reason_REASON_OVERFLOW, errNaN, onNumber(errNotFloat, onSuccess(func(w *wire.Writer, responses []*kvpb.Response) {
	w.Text(write.ResultOf(responses[0]).Text)
})))

// isFloat reports whether an argument may be a number. This rough check only avoids sending a request for text that
// is clearly not a number. The shard makes the exact check.
func isFloat(b []byte) bool {
	if len(b) == 0 || len(b) > shardcmd.MaxNumber || bytes.ContainsAny(b, "_ ") {
		return false
	}
	f, err := strconv.ParseFloat(string(b), 64)
	return (err == nil || math.IsInf(f, 0)) && !math.IsNaN(f)
}
