package commands

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// memoryCommand returns MEMORY, whose only subcommands are USAGE and HELP. The task queue asynq and some key browsers
// use it to show the size of keys.
func memoryCommand() Row {
	usage := Row{
		Name: "memory|usage", Arity: -3, Flags: "readonly", Keys: secondKey, Group: "server", Since: "4.0.0",
		Complexity: "O(1)", Summary: "Estimate the bytes of a key and its value", Plan: planMemoryUsage,
	}
	help := helpRow("memory", "server", "USAGE <key> [SAMPLES <count>]", "Estimate the bytes of a key and its value.")
	help.Categories = ""
	return parent("memory", "server", "4.0.0", "Commands about the size of keys", usage, help)
}

// fewSamples is about how many elements the op Footprint reads in any case.
const fewSamples = 1000

func planMemoryUsage(p *Planner, args [][]byte) Reply {
	op := collection.Op{Code: collection.Footprint}
	for options := args[3:]; len(options) > 0; options = options[2:] {
		if len(options) < 2 || wire.Lower(options[0]) != "samples" {
			return Fails(ErrSyntax)
		}
		switch n, ok := wire.ParseInt(options[1]); {
		case !ok:
			return Fails(ErrNotInteger)
		case n < 0:
			return Fails(ErrSyntax)
		case n == 0, n > fewSamples:
			op.Flags = collection.FootprintThorough
		}
	}
	key := args[2]
	p.op(key, op)
	return func(w *wire.Writer, responses []*kvpb.Response) {
		reply, d := write.ReplyOf(responses[0])
		if d != nil {
			w.Refuse(ErrorOf(d))
		} else if bytes := reply.Decode(); bytes.IsNull() {
			w.Null()
		} else {
			w.Int(int64(len(key)) + bytes.Int)
		}
	}
}
