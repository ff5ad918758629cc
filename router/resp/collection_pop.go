package resp

import (
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
)

// popReply turns what a pop has returned into the reply of its command.
type popReply func(key []byte, popped collection.Value) collection.Value

// popFirst plans a pop from the first key that has an element. With one key that needs no job.
func (p *planner) popFirst(keys [][]byte, pop collection.Op, found popReply) reply {
	if len(keys) == 1 {
		p.op(keys[0], pop)
		return onOp(func(w *writer, popped collection.Value) {
			if isEmptyPop(popped) {
				w.nullArray()
				return
			}
			w.opValue(found(keys[0], popped))
		})
	}
	return p.compose(keys, keys, func(k *composer) (collection.Value, error) {
		for _, key := range keys {
			popped, err := k.run(key, pop)
			if err != nil {
				return nullValue, err
			}
			if !isEmptyPop(popped) {
				return found(key, popped), nil
			}
		}
		return nullArrayValue, nil
	})
}

func isEmptyPop(v collection.Value) bool { return v.IsNull() || v.Kind.IsAggregate() && v.Len == 0 }

// planBlockingPop plans one try of CMD key [key ...] timeout.
func planBlockingPop(code collection.Code) planFunc {
	return func(p *planner, args [][]byte) reply {
		last := len(args) - 1
		if _, errText := parseTimeout(args[last]); errText != "" {
			return fails(errText)
		}
		return p.popFirst(args[1:last], collection.Op{Code: code}, keyThenElement)
	}
}

// keyThenElement gives the key and a list's element, or the key, a member and its score.
func keyThenElement(key []byte, popped collection.Value) collection.Value {
	if popped.Kind.IsAggregate() {
		return listValue(collection.KindArray, append([]collection.Value{bulkValue(key)}, popped.Items...)...)
	}
	return listValue(collection.KindArray, bulkValue(key), popped)
}

// multiPop is LMPOP or ZMPOP. It maps the name of an end to the op that pops there.
type multiPop map[string]collection.Code

var (
	listPops      = multiPop{"left": collection.LPop, "right": collection.RPop}
	sortedSetPops = multiPop{"min": collection.ZPopMin, "max": collection.ZPopMax}
)

func (m multiPop) plan(p *planner, args [][]byte) reply {
	keys, pop, errText := m.parse(args, 1)
	if errText != "" {
		return fails(errText)
	}
	return p.popFirst(keys, pop, keyThenArray)
}

func (m multiPop) planBlocking(p *planner, args [][]byte) reply {
	keys, pop, errText := m.parse(args, 2)
	if errText == "" {
		_, errText = parseTimeout(args[1])
	}
	if errText != "" {
		return fails(errText)
	}
	return p.popFirst(keys, pop, keyThenArray)
}

// parse reads numkeys key [key ...] end [COUNT count], from args[at] on.
func (m multiPop) parse(args [][]byte, at int) (keys [][]byte, pop collection.Op, errText string) {
	keys, rest, errText := parseNumKeys(args, at, errNumKeys, errSyntax)
	switch {
	case errText != "":
		return nil, pop, errText
	case len(rest) == 0 || m[lower(rest[0])] == 0:
		return nil, pop, errSyntax
	}
	pop = collection.Op{Code: m[lower(rest[0])], Ints: []int64{1}}
	options := rest[1:]
	if len(options) >= 2 && lower(options[0]) == "count" {
		pop.Ints[0], errText = parseAtLeast(options[1], 1, "ERR count should be greater than 0")
		options = options[2:]
	}
	if errText == "" && len(options) > 0 {
		errText = errSyntax
	}
	return keys, pop, errText
}

// keyThenArray gives the key and an array of elements. A member and its score are an array in RESP2 too.
func keyThenArray(key []byte, popped collection.Value) collection.Value {
	if popped.Kind == collection.KindPairs {
		var pairs []collection.Value
		for pair := range slices.Chunk(popped.Items, 2) {
			pairs = append(pairs, listValue(collection.KindArray, pair...))
		}
		popped = listValue(collection.KindArray, pairs...)
	}
	return listValue(collection.KindArray, bulkValue(key), popped)
}
