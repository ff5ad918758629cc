package commands

import (
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

func listCommands() []Row {
	const (
		perElement = "O(log N) for each element"
		search     = "O(M) where M is the number of elements before the last match"
		perKey     = "O(log N) for each key and element"
	)
	row := rowsOf("list")
	return []Row{
		row("lpush", -3, "write denyoom fast", "1.0.0", perElement, "Add elements to the head of a list", planOp(collection.LPush)),
		row("rpush", -3, "write denyoom fast", "1.0.0", perElement, "Add elements to the tail of a list", planOp(collection.RPush)),
		row("lpushx", -3, "write denyoom fast", "2.2.0", perElement, "Add elements to the head of a list that exists", planPushIfExists(collection.LPush)),
		row("rpushx", -3, "write denyoom fast", "2.2.0", perElement, "Add elements to the tail of a list that exists", planPushIfExists(collection.RPush)),
		row("lpop", -2, "write fast", "1.0.0", "O(log N + count)", "Remove and return the first elements of a list", planListPop(collection.LPop)),
		row("rpop", -2, "write fast", "1.0.0", "O(log N + count)", "Remove and return the last elements of a list", planListPop(collection.RPop)),
		row("llen", 2, "readonly fast", "1.0.0", "O(1)", "Get the length of a list", planOp(collection.LLen)),
		row("lrange", 4, "readonly", "1.0.0", "O(log N + M) for M elements", "Get a range of a list", planIndexRange(collection.LRange)),
		row("ltrim", 4, "write", "1.0.0", "O(log N)", "Keep only a range of a list", planIndexRange(collection.LTrim)),
		row("lindex", 3, "readonly", "1.0.0", "O(log N)", "Get an element of a list", planAtIndex(collection.LIndex, (*wire.Writer).Null)),
		row("lset", 4, "write denyoom", "1.0.0", "O(log N)", "Replace an element of a list", planAtIndex(collection.LSet, failNoSuchKey)),
		row("linsert", 5, "write denyoom", "2.2.0", search, "Insert an element next to another", planLInsert),
		row("lrem", 4, "write", "1.0.0", search, "Remove the elements that equal a value", planLRem),
		row("lpos", -3, "readonly", "6.0.6", search, "Get the indexes of the elements that equal a value", planLPos),

		row("lmove", 5, "write denyoom", "6.2.0", "O(log N)", "Move an element to another list", planLMove).on(twoKeys),
		row("rpoplpush", 3, "write denyoom", "1.2.0", "O(log N)", "Move the last element to the head of another list", planRPopLPush).on(twoKeys),
		row("lmpop", -4, "write", "7.0.0", perKey, "Pop from the first of several lists that has elements", listPops.plan).on(NumKeysAt(1)),

		row("blpop", -3, "write blocking", "2.0.0", perKey, "Pop the first element of a list, or wait for one", planBlockingPop(collection.LPop)).
			on(allButLastKeys).blocking(blockOnKeys("list")),
		row("brpop", -3, "write blocking", "2.0.0", perKey, "Pop the last element of a list, or wait for one", planBlockingPop(collection.RPop)).
			on(allButLastKeys).blocking(blockOnKeys("list")),
		row("blmove", 6, "write denyoom blocking", "6.2.0", "O(log N)", "Move an element to another list, or wait for one", planLMove).
			on(twoKeys).blocking(blockOnSource("list")),
		row("brpoplpush", 4, "write denyoom blocking", "2.2.0", "O(log N)", "Move the last element to another list, or wait for one", planRPopLPush).
			on(twoKeys).blocking(blockOnSource("list")),
		row("blmpop", -5, "write blocking", "7.0.0", perKey, "Pop from one of several lists, or wait for elements", listPops.planBlocking).
			on(NumKeysAt(2)).blocking(blockOnCounted("list")),
	}
}

func planPushIfExists(code collection.Code) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		return p.op(args[1], collection.Op{Code: code, Flags: collection.ListIfExists, Args: args[2:]})
	}
}

func planListPop(code collection.Code) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		if len(args) > 3 {
			return Fails(ErrArity(p.Name))
		}
		return planDraw(p, args, code, parsePopCount)
	}
}

func parsePopCount(arg []byte) (int64, string) { return parseAtLeast(arg, 0, errNotPositive) }

// planIndexRange plans a list command of the form "CMD key first last", such as LRANGE.
func planIndexRange(code collection.Code) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		indexes, ok := parseInts(args[2:]...)
		if !ok {
			return Fails(ErrNotInteger)
		}
		return p.op(args[1], collection.Op{Code: code, Ints: indexes})
	}
}

// planAtIndex plans a list command of the form "CMD key index [value]". As in Redis, a malformed index is reported
// only if the key exists.
func planAtIndex(code collection.Code, ifAbsent func(*wire.Writer)) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		if index, ok := parseInts(args[2]); ok {
			return p.op(args[1], collection.Op{Code: code, Ints: index, Args: args[3:]})
		}
		p.op(args[1], collection.Op{Code: collection.LLen})
		return onOp(func(w *wire.Writer, length collection.Value) {
			if length.Int == 0 {
				ifAbsent(w)
				return
			}
			w.Fail(ErrNotInteger)
		})
	}
}

func failNoSuchKey(w *wire.Writer) { w.Fail("ERR no such key") }

func planLInsert(p *Planner, args [][]byte) Reply {
	op := collection.Op{Code: collection.LInsert, Args: args[3:]}
	switch wire.Lower(args[2]) {
	case "before":
	case "after":
		op.Flags = collection.ListAfter
	default:
		return Fails(ErrSyntax)
	}
	return p.op(args[1], op)
}

func planLRem(p *Planner, args [][]byte) Reply {
	count, ok := parseInts(args[2])
	if !ok {
		return Fails(ErrNotInteger)
	}
	return p.op(args[1], collection.Op{Code: collection.LRem, Ints: count, Args: args[3:]})
}

const errRankZero = "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
	"or use negative to start from the end of the list"

func planLPos(p *Planner, args [][]byte) Reply {
	rank, depth, count := int64(1), int64(0), int64(-1)
	for options := args[3:]; len(options) > 0; options = options[2:] {
		errText := ErrSyntax
		switch option := wire.Lower(options[0]); {
		case len(options) < 2:
		case option == "rank":
			rank, errText = parseDrawCount(options[1])
			if errText == "" && rank == 0 {
				errText = errRankZero
			}
		case option == "count":
			count, errText = parseAtLeast(options[1], 0, "ERR COUNT can't be negative")
		case option == "maxlen":
			depth, errText = parseAtLeast(options[1], 0, "ERR MAXLEN can't be negative")
		}
		if errText != "" {
			return Fails(errText)
		}
	}
	op := collection.Op{Code: collection.LPos, Ints: []int64{rank, depth}, Args: args[2:3]}
	if count >= 0 {
		op.Ints = append(op.Ints, count)
	}
	return p.op(args[1], op)
}

// listEnd is the head or the tail of a list.
type listEnd struct {
	push, pop collection.Code
	index     int64
}

var (
	listHead = listEnd{collection.LPush, collection.LPop, 0}
	listTail = listEnd{collection.RPush, collection.RPop, -1}
	listEnds = map[string]listEnd{"left": listHead, "right": listTail}
)

func planLMove(p *Planner, args [][]byte) Reply {
	from, isEnd := listEnds[wire.Lower(args[3])]
	to, isOtherEnd := listEnds[wire.Lower(args[4])]
	if !isEnd || !isOtherEnd {
		return Fails(ErrSyntax)
	}
	return p.moveElement(args[1:3], from, to, args[5:])
}

func planRPopLPush(p *Planner, args [][]byte) Reply {
	return p.moveElement(args[1:3], listTail, listHead, args[3:])
}

// moveElement plans the move of one list element from the first key to the second. "timeout" holds the timeout
// argument of a blocking command such as BLMOVE, and is otherwise empty.
func (p *Planner) moveElement(keys [][]byte, from, to listEnd, timeout [][]byte) Reply {
	if len(timeout) > 0 {
		if _, errText := parseTimeout(timeout[0]); errText != "" {
			return Fails(errText)
		}
	}
	source, destination := keys[0], keys[1]
	return p.compose(keys[:1], keys, func(k *composer) (collection.Value, error) {
		element, err := k.run(source, collection.Op{Code: collection.LIndex, Ints: []int64{from.index}})
		if err != nil || element.IsNull() {
			return element, err
		}
		if err := k.moveTo(destination); err != nil {
			return nullValue, err
		}
		// Push before popping. Otherwise, if source and destination are the same list of one element, the pop would
		// delete the key and lose its expiry.
		if _, err := k.run(destination, collection.Op{Code: to.push, Args: [][]byte{element.Bytes}}); err != nil {
			return nullValue, err
		}
		return k.run(source, collection.Op{Code: from.pop})
	})
}
