package commands

import (
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// popReply writes a pop command's reply to the client, given the key and the elements popped from it. It is not
// called if nothing was popped.
type popReply func(w *wire.Writer, key []byte, popped collection.Reply)

// popFirst plans a pop from the first key that has an element. If there is only one key, the pop is a single op and
// needs no job.
func (p *Planner) popFirst(keys [][]byte, pop collection.Op, found popReply) Reply {
	answer := func(w *wire.Writer, key []byte, popped collection.Reply) {
		if v, _ := popped.Next(); isEmptyPop(v) {
			w.NullArray()
			return
		}
		found(w, key, popped)
	}
	if len(keys) == 1 {
		p.op(keys[0], pop)
		return onEncoded(func(w *wire.Writer, popped collection.Reply) { answer(w, keys[0], popped) })
	}
	p.compose(keys, keys, func(k *composer) (collection.Value, error) {
		for _, key := range keys {
			if popped, err := k.run(key, pop); err != nil || !isEmptyPop(popped) {
				return listValue(collection.KindArray, bulkValue(key), popped), err
			}
		}
		return listValue(collection.KindArray, nullValue, nullValue), nil
	})
	return onEncoded(func(w *wire.Writer, keyAndPopped collection.Reply) {
		_, items := keyAndPopped.Next()
		key, popped := items.Next()
		answer(w, key.Bytes, popped)
	})
}

func isEmptyPop(v collection.Value) bool { return v.IsNull() || (v.Kind.IsAggregate() && v.Len == 0) }

// planBlockingPop plans one attempt at a command like "BLPOP key [key ...] timeout". The attempt itself never waits.
// If it finds nothing, the connection waits and tries again.
func planBlockingPop(code collection.Code) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		last := len(args) - 1
		if _, errText := parseTimeout(args[last]); errText != "" {
			return Fails(errText)
		}
		return p.popFirst(args[1:last], collection.Op{Code: code}, keyThenElement)
	}
}

// keyThenElement writes the reply of a pop as a flat array: [key, element] for a list, or [key, member, score] for a
// sorted set.
func keyThenElement(w *wire.Writer, key []byte, popped collection.Reply) {
	values := 1
	if v, items := popped.Next(); v.Kind.IsAggregate() {
		values, popped = v.Len, items
	}
	w.Array(1 + values)
	w.Bulk(key)
	for range values {
		popped = writeNextValue(w, popped)
	}
}

// multiPop describes LMPOP or ZMPOP. It maps a direction argument, such as LEFT or MIN, to the op that pops from that
// end.
type multiPop map[string]collection.Code

var (
	listPops      = multiPop{"left": collection.LPop, "right": collection.RPop}
	sortedSetPops = multiPop{"min": collection.ZPopMin, "max": collection.ZPopMax}
)

func (m multiPop) plan(p *Planner, args [][]byte) Reply {
	keys, pop, errText := m.parse(args, 1)
	if errText != "" {
		return Fails(errText)
	}
	return p.popFirst(keys, pop, keyThenArray)
}

func (m multiPop) planBlocking(p *Planner, args [][]byte) Reply {
	keys, pop, errText := m.parse(args, 2)
	if errText == "" {
		_, errText = parseTimeout(args[1])
	}
	if errText != "" {
		return Fails(errText)
	}
	return p.popFirst(keys, pop, keyThenArray)
}

// parse reads the arguments "numkeys key [key ...] direction [COUNT count]", which begin at args[at].
func (m multiPop) parse(args [][]byte, at int) (keys [][]byte, pop collection.Op, errText string) {
	keys, rest, errText := parseNumKeys(args, at, errNumKeys, ErrSyntax)
	switch {
	case errText != "":
		return nil, pop, errText
	case len(rest) == 0 || m[wire.Lower(rest[0])] == 0:
		return nil, pop, ErrSyntax
	}
	pop = collection.Op{Code: m[wire.Lower(rest[0])], Ints: []int64{1}}
	options := rest[1:]
	if len(options) >= 2 && wire.Lower(options[0]) == "count" {
		pop.Ints[0], errText = parseAtLeast(options[1], 1, "ERR count should be greater than 0")
		options = options[2:]
	}
	if errText == "" && len(options) > 0 {
		errText = ErrSyntax
	}
	return keys, pop, errText
}

// keyThenArray writes the key and an array of the popped elements. Each member of a sorted set forms a nested array
// with its score, even in RESP2.
func keyThenArray(w *wire.Writer, key []byte, popped collection.Reply) {
	w.Array(2)
	w.Bulk(key)
	if v, items := popped.Next(); v.Kind == collection.KindPairs {
		writePairs(w, v.Len/2, items)
		return
	}
	writeNextValue(w, popped)
}
