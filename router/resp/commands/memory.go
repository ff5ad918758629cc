package commands

import (
	"github.com/miruvor/miruvor/router/resp/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// memoryCommand has only USAGE, with which asynq and some browsers show the size of keys.
func memoryCommand() Row {
	usage := Row{
		Name: "memory|usage", Arity: -3, Flags: "readonly", Keys: secondKey, Group: "server", Since: "4.0.0",
		Complexity: "O(1)", Summary: "Estimate the bytes of a key and its value", Plan: planMemoryUsage,
	}
	help := helpRow("memory", "server", "USAGE <key> [SAMPLES <count>]", "Estimate the bytes of a key and its value.")
	help.Categories = ""
	return parent("memory", "server", "4.0.0", "Commands about the size of keys", usage, help)
}

func planMemoryUsage(p *Planner, args [][]byte) Reply {
	for options := args[3:]; len(options) > 0; options = options[2:] {
		if len(options) < 2 || wire.Lower(options[0]) != "samples" {
			return Fails(ErrSyntax)
		}
		if n, ok := wire.ParseInt(options[1]); !ok {
			return Fails(ErrNotInteger)
		} else if n < 0 {
			return Fails(ErrSyntax)
		}
	}
	key := args[2]
	return p.compose(args[2:3], nil, func(k *composer) (collection.Value, error) {
		response, err := k.plan(func(p *Planner) { p.Head(key) })
		head := response.GetGet()
		if err != nil || !head.GetFound() {
			return nullValue, err
		}
		if collection.Type(head.Type) == collection.String {
			return intValue(int64(len(key)) + int64(head.Length)), nil
		}
		elements, err := k.run(key, collection.Op{Code: collection.Usage})
		return intValue(int64(len(key)) + elements.Int), err
	})
}
