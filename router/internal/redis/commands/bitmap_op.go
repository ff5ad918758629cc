package commands

import (
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

func planBitOp(p *Planner, args [][]byte) Reply {
	operator, destination, sources := wire.Lower(args[1]), args[2], args[3:]
	switch {
	case operator == "not" && len(sources) > 1:
		return Fails("ERR BITOP NOT must be called with a single source key.")
	case operator != "and" && operator != "or" && operator != "xor" && operator != "not":
		return Fails(ErrSyntax)
	}
	return p.compose(sources, args[2:3], func(k *composer) (collection.Value, error) {
		for _, key := range sources {
			if t, _, err := k.typeOf(key); err != nil {
				return nullValue, err
			} else if t == collection.Bitmap {
				return k.combineSparse(operator, destination, sources)
			}
		}
		var result []byte
		held := k.job.Held()
		for i, key := range sources {
			// Stop counting the previous source key's value towards the job's memory, because it is no longer needed.
			k.job.ReleaseTo(held)
			value, _, err := k.get(key)
			if err != nil {
				return nullValue, err
			}
			result = append(result, make([]byte, max(0, len(value)-len(result)))...)
			if i == 0 && operator != "not" {
				copy(result, value)
				continue
			}
			combineBits(operator, result, value)
		}
		if len(result) == 0 {
			return intValue(0), k.del(destination)
		}
		return intValue(int64(len(result))), k.put(destination, result, false)
	})
}

// combineBits applies an operator of BITOP to two byte strings, and stores the outcome in the first. If the second
// string is shorter, it counts as padded with zeros.
func combineBits(operator string, result, value []byte) {
	switch operator {
	case "and":
		for i, b := range value {
			result[i] &= b
		}
		clear(result[len(value):])
	case "or":
		for i, b := range value {
			result[i] |= b
		}
	case "xor":
		for i, b := range value {
			result[i] ^= b
		}
	case "not":
		for i, b := range value {
			result[i] = ^b
		}
	}
}
