package commands

import (
	"math"
	"slices"
	"strconv"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

func hashCommands() []Row {
	const (
		perField = "O(log N) for each field"
		whole    = "O(N log N)"
	)
	row := rowsOf("hash")
	return slices.Concat([]Row{
		row("hset", -4, "write denyoom fast", "2.0.0", perField, "Set fields of a hash", planHSet(replyOp)),
		row("hmset", -4, "write denyoom fast", "2.0.0", perField, "Set fields of a hash", planHSet(onOp(func(w *wire.Writer, _ collection.Value) { w.OK() }))),
		row("hsetnx", 4, "write denyoom fast", "2.0.0", "O(log N)", "Set a field of a hash unless it exists", planOp(collection.HSetNX)),
		row("hdel", -3, "write fast", "2.0.0", perField, "Delete fields of a hash", planOp(collection.HDel)),
		row("hincrby", 4, "write denyoom fast", "2.0.0", "O(log N)", "Add to an integer in a hash", planHIncrBy),
		row("hincrbyfloat", 4, "write denyoom fast", "2.6.0", "O(log N)", "Add to a number in a hash", planHIncrByFloat),
		row("hget", 3, "readonly fast", "2.0.0", "O(log N)", "Get a field of a hash", planOp(collection.HGet)),
		row("hmget", -3, "readonly fast", "2.0.0", perField, "Get fields of a hash", planOp(collection.HMGet)),
		row("hexists", 3, "readonly fast", "2.0.0", "O(log N)", "Tell whether a hash has a field", planOp(collection.HExists)),
		row("hstrlen", 3, "readonly fast", "3.2.0", "O(log N)", "Get the length of a value in a hash", planOp(collection.HStrLen)),
		row("hlen", 2, "readonly fast", "2.0.0", "O(1)", "Count the fields of a hash", planOp(collection.HLen)),
		row("hkeys", 2, "readonly", "2.0.0", whole, "Get all fields of a hash", planOp(collection.HKeys)),
		row("hvals", 2, "readonly", "2.0.0", whole, "Get all values of a hash", planOp(collection.HVals)),
		row("hgetall", 2, "readonly", "2.0.0", whole, "Get all fields and values of a hash", planOp(collection.HGetAll)),
		row("hrandfield", -2, "readonly", "6.2.0", perField, "Get random fields of a hash",
			planDrawPairs(collection.HRandField, "withvalues", collection.HashWithValues)),
		row("hscan", -3, "readonly", "2.8.0", "O(log N + COUNT)", "Go through a hash in steps", planMemberScan(collection.HScan, collection.HLen, 2)),
	}, fieldExpiryCommands(), combinedHashCommands())
}

func planHSet(r Reply) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		if len(args)%2 != 0 {
			return Fails(ErrArity(p.Name))
		}
		p.op(args[1], collection.Op{Code: collection.HSet, Args: args[2:]})
		return r
	}
}

func planHIncrBy(p *Planner, args [][]byte) Reply {
	delta, ok := wire.ParseInt(args[3])
	if !ok {
		return Fails(ErrNotInteger)
	}
	return p.op(args[1], collection.Op{Code: collection.HIncrBy, Ints: []int64{delta}, Args: args[2:3]})
}

func planHIncrByFloat(p *Planner, args [][]byte) Reply {
	if !isFloat(args[3]) {
		return Fails(errNotFloat)
	}
	if delta, ok := parseFloat(args[3]); ok && math.IsInf(delta, 0) {
		return Fails("ERR value is NaN or Infinity")
	}
	return p.op(args[1], collection.Op{Code: collection.HIncrByFloat, Args: args[2:]})
}

// planDrawPairs plans HRANDFIELD or ZRANDMEMBER. If the client sends the given option, such as WITHVALUES, the given
// flag is set on the op.
func planDrawPairs(code collection.Code, option string, flag uint32) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		op := collection.Op{Code: code}
		if len(args) == 2 {
			return p.op(args[1], op)
		}
		count, errText := parseDrawCount(args[2])
		switch {
		case errText != "":
			return Fails(errText)
		case len(args) == 3:
		case len(args) > 4, wire.Lower(args[3]) != option:
			return Fails(ErrSyntax)
		case max(count, -count) > math.MaxInt64/2:
			return Fails("ERR value is out of range")
		default:
			op.Flags = flag
		}
		op.Ints = []int64{count}
		return p.op(args[1], op)
	}
}

// parseDrawCount parses a number that may be negative, such as the count of SRANDMEMBER or the RANK of LPOS. It
// refuses the lowest int64, which cannot be negated.
func parseDrawCount(arg []byte) (count int64, errText string) {
	count, ok := wire.ParseInt(arg)
	switch {
	case !ok:
		return 0, ErrNotInteger
	case count == math.MinInt64:
		return 0, "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807"
	}
	return count, ""
}

// planMemberScan plans HSCAN, SSCAN or ZSCAN. "width" is the number of values per element, such as 2 for a field and
// its value.
func planMemberScan(scan, length collection.Code, width int) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		o, errText := parseScanOptions(args[2:], scan)
		if _, validCursor := parseCursor(args[2]); !validCursor {
			return Fails(errText)
		}
		// If the options are invalid, check whether the key exists. For a missing key, Redis returns an empty result
		// instead of the error.
		if errText != "" {
			p.op(args[1], collection.Op{Code: length})
			return onOp(func(w *wire.Writer, size collection.Value) {
				if size.Int > 0 {
					w.Fail(errText)
					return
				}
				writeScanStep(w, 0, nil)
			})
		}
		p.op(args[1], o.op(scan))
		return onOp(func(w *wire.Writer, step collection.Value) {
			next, items := o.filterStep(uint64(step.Items[0].Int), step.Items[1].Items, width)
			writeScanStep(w, next, items)
		})
	}
}

// op tells the store which values filterStep will drop, so that it need not read them.
func (o ScanOptions) op(scan collection.Code) collection.Op {
	op := collection.Op{Code: scan, Ints: []int64{int64(o.Cursor), int64(o.Count)}}
	switch {
	case scan != collection.HScan:
	case o.noValues:
		op.Flags = collection.HScanNoValues
	case !o.Match.All():
		op.Flags, op.Args = collection.HScanMatch, [][]byte{o.Match}
	}
	return op
}

// filterStep turns a store's result for one HSCAN, SSCAN or ZSCAN into the cursor and the items for the client. It
// applies MATCH, NOVALUES and NOSCORES.
//
// The cursor is rounded down, because Lua prints only 14 digits of a number. Elements at or after the rounded cursor
// are left for the client's next call.
func (o ScanOptions) filterStep(next uint64, items []collection.Value, width int) (uint64, []collection.Value) {
	// Round the new cursor down, because Lua prints only 14 digits of a number. Skip the rounding if the scan would
	// then not advance beyond o.Cursor, where this call began.
	if rounded := RoundCursor(next); rounded > o.Cursor {
		next = rounded
	}
	kept := items[:0]
	for element := range slices.Chunk(items, width) {
		name := element[0].Bytes
		if o.noValues {
			element = element[:1]
		}
		if (o.Match.All() || o.Match.Matches(name)) && (next == 0 || collection.CursorOf(name) < next) {
			kept = append(kept, element...)
		}
	}
	return next, kept
}

func writeScanStep(w *wire.Writer, cursor uint64, items []collection.Value) {
	w.Array(2)
	w.Text(strconv.FormatUint(cursor, 10))
	writeValue(w, listValue(collection.KindArray, items...))
}
