package resp

import "github.com/miruvor/miruvor/shard/collection"

// memoryCommand has only USAGE, with which asynq and some browsers show the size of keys.
func memoryCommand() command {
	usage := command{
		name: "memory|usage", arity: -3, flags: "readonly", keys: secondKey, group: "server", since: "4.0.0",
		complexity: "O(1)", summary: "Estimate the bytes of a key and its value", plan: planMemoryUsage,
	}
	help := helpRow("memory", "server", "USAGE <key> [SAMPLES <count>]", "Estimate the bytes of a key and its value.")
	help.categories = ""
	return parent("memory", "server", "4.0.0", "Commands about the size of keys", usage, help)
}

func planMemoryUsage(p *planner, args [][]byte) reply {
	for options := args[3:]; len(options) > 0; options = options[2:] {
		if len(options) < 2 || lower(options[0]) != "samples" {
			return fails(errSyntax)
		}
		if n, ok := parseInt(options[1]); !ok {
			return fails(errNotInteger)
		} else if n < 0 {
			return fails(errSyntax)
		}
	}
	key := args[2]
	return p.compose(args[2:3], nil, func(k *composer) (collection.Value, error) {
		response, err := k.plan(func(p *planner) { p.head(key) })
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
