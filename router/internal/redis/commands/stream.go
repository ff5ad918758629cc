package commands

import (
	"bytes"
	"math"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

const errStreamID = collection.InvalidStreamID

func streamCommands() []Row {
	row := rowsOf("stream")
	const walk = "O(log N + M) for M entries"
	return append([]Row{
		row("xadd", -5, "write denyoom fast", "5.0.0", "O(log N)", "Append an entry to a stream", planXAdd),
		row("xtrim", -4, "write", "5.0.0", "O(log N)", "Remove the oldest entries of a stream", planXTrim),
		row("xdel", -3, "write fast", "5.0.0", "O(log N) for each ID", "Remove entries of a stream", planOp(collection.XDel)),
		row("xsetid", -3, "write denyoom fast", "5.0.0", "O(log N)", "Set the last ID of a stream", planXSetID),
		row("xlen", 2, "readonly fast", "5.0.0", "O(1)", "Count the entries of a stream", planOp(collection.XLen)),
		row("xrange", -4, "readonly", "5.0.0", walk, "Get the entries between two IDs", planXRange(0)),
		row("xrevrange", -4, "readonly", "5.0.0", walk, "Get the entries between two IDs, newest first", planXRange(collection.XReverse)),
		row("xread", -4, "readonly blocking", "5.0.0", walk, "Get newer entries of streams, or wait for them", planXRead).
			on(streamKeys).blocking(blockOnStreams),
		row("xreadgroup", -7, "write blocking", "5.0.0", walk, "Get entries as a consumer of a group, or wait for them", planXRead).
			on(streamKeys).blocking(blockOnStreams),
	}, streamGroupCommands()...)
}

// trimming holds the options that XADD and XTRIM share.
type trimming struct {
	flags uint32
	// threshold is the argument of MINID or MAXLEN. For MAXLEN, the length is stored in threshold.Ms.
	threshold collection.StreamID
	limit     int64
	hasLimit  bool
	exact     bool // the client wrote "=" before the threshold, which asks for exact trimming
}

// parseOption reads the option at the start of args, and returns how many arguments it has consumed. That is zero for
// an unknown option.
func (t *trimming) parseOption(args [][]byte) (used int, errText string) {
	is := func(name string) bool { return len(args) > 1 && bytes.EqualFold(args[0], []byte(name)) }
	switch {
	case is("maxlen"):
		return t.parseThreshold(collection.XMaxLen, args)
	case is("minid"):
		return t.parseThreshold(collection.XMinID, args)
	case is("limit"):
		t.hasLimit = true
		t.limit, errText = parseNotNegative(args[1], "ERR The LIMIT argument must be >= 0.")
		return 2, errText
	}
	return 0, ""
}

func (t *trimming) parseThreshold(kind uint32, args [][]byte) (used int, errText string) {
	if t.trims() {
		return 0, "ERR syntax error, MAXLEN and MINID options at the same time are not compatible"
	}
	t.flags |= kind
	used = 2
	if sign := string(args[1]); len(args) > 2 && (sign == "~" || sign == "=") {
		used++
		t.exact = sign == "="
		if sign == "~" {
			t.flags |= collection.XRoughly
		}
	}
	if kind == collection.XMinID {
		t.threshold, errText = parseID(args[used-1])
		return used, errText
	}
	length, errText := parseNotNegative(args[used-1], "ERR The MAXLEN argument must be >= 0.")
	t.threshold.Ms = uint64(length)
	return used, errText
}

func (t *trimming) trims() bool { return t.flags&(collection.XMaxLen|collection.XMinID) != 0 }

// check validates the combination of options, and sets the default limit. The argument is true for XTRIM, which
// requires MAXLEN or MINID.
func (t *trimming) check(required bool) (errText string) {
	switch roughly := t.flags&collection.XRoughly != 0; {
	case t.limit > 0 && !t.trims():
		return "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
	case required && !t.trims():
		return "ERR syntax error, XTRIM must be called with a trimming strategy"
	case t.exact:
		// If the client asks for exact trimming with "=", ignore any LIMIT. A Redis master replicates an approximate
		// trim as "=" with the original LIMIT. Redis replicas accept such a command, and so does Miruvor.
		t.limit = 0
	case t.hasLimit && !roughly:
		return "ERR syntax error, LIMIT cannot be used without the special ~ option"
	case roughly && !t.hasLimit:
		t.limit = defaultTrimLimit
	}
	return ""
}

func (t *trimming) op(code collection.Code) collection.Op {
	return collection.Op{Code: code, Flags: t.flags, Ints: append(t.threshold.AppendInts(make([]int64, 0, 5)), t.limit)}
}

func parseNotNegative(arg []byte, ifNegative string) (n int64, errText string) {
	switch n, ok := wire.ParseInt(arg); {
	case !ok:
		return 0, ErrNotInteger
	case n < 0:
		return 0, ifNegative
	default:
		return n, ""
	}
}

func parseID(arg []byte) (id collection.StreamID, errText string) {
	id, ok := collection.ParseStreamID(arg, 0)
	if !ok {
		return id, errStreamID
	}
	return id, ""
}

func planXAdd(p *Planner, args [][]byte) Reply {
	var t trimming
	rest := args[2:]
	for len(rest) > 0 {
		used, errText := t.parseOption(rest)
		if errText != "" {
			return Fails(errText)
		}
		if bytes.EqualFold(rest[0], []byte("nomkstream")) {
			t.flags |= collection.XNoCreate
			used = 1
		}
		if used == 0 {
			break
		}
		rest = rest[used:]
	}
	id, auto, ok := collection.StreamID{}, collection.XAutoID, true
	if len(rest) > 0 {
		id, auto, ok = parseNewID(rest[0])
	}
	switch errText := t.check(false); {
	case !ok:
		return Fails(errStreamID)
	case errText != "":
		return Fails(errText)
	case len(rest) < 3 || len(rest)%2 == 0:
		return Fails(ErrArity(p.Name))
	case auto == 0 && id.IsZero():
		return Fails("ERR The ID specified in XADD must be greater than 0-0")
	}
	op := t.op(collection.XAdd)
	op.Flags |= auto
	op.Ints = id.AppendInts(op.Ints)
	op.Args = rest[1:]
	return p.op(args[1], op)
}

// parseNewID reads the ID of XADD. The second result is the op flag that says which parts of the ID the shard must
// generate.
func parseNewID(arg []byte) (id collection.StreamID, auto uint32, ok bool) {
	if string(arg) == "*" {
		return id, collection.XAutoID, true
	}
	if ms, seq, _ := bytes.Cut(arg, []byte("-")); string(seq) == "*" {
		arg, auto = ms, collection.XAutoSeq
	}
	id, ok = collection.ParseStreamID(arg, 0)
	return id, auto, ok
}

func planXTrim(p *Planner, args [][]byte) Reply {
	var t trimming
	for rest := args[2:]; len(rest) > 0; {
		used, errText := t.parseOption(rest)
		switch {
		case errText != "":
			return Fails(errText)
		case used == 0:
			return Fails(ErrSyntax)
		}
		rest = rest[used:]
	}
	if errText := t.check(true); errText != "" {
		return Fails(errText)
	}
	return p.op(args[1], t.op(collection.XTrim))
}

func planXSetID(p *Planner, args [][]byte) Reply {
	id, errText := parseID(args[2])
	added, maxDeleted := int64(-1), collection.StreamID{}
	for rest := args[3:]; len(rest) > 0 && errText == ""; rest = rest[2:] {
		switch option := wire.Lower(rest[0]); {
		case option == "entriesadded" && len(rest) > 1:
			added, errText = parseNotNegative(rest[1], "ERR entries_added must be positive")
		case option == "maxdeletedid" && len(rest) > 1:
			maxDeleted, errText = parseID(rest[1])
			if errText == "" && id.Compare(maxDeleted) < 0 {
				errText = "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id"
			}
		default:
			return Fails(ErrSyntax)
		}
	}
	if errText != "" {
		return Fails(errText)
	}
	return p.op(args[1], collection.Op{Code: collection.XSetID, Ints: maxDeleted.AppendInts(append(id.AppendInts(nil), added))})
}

func planXRange(flags uint32) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		first, last := args[2], args[3]
		if flags == collection.XReverse {
			first, last = last, first
		}
		ints, errText := parseIDRange(first, last)
		if errText != "" {
			return Fails(errText)
		}
		count := int64(-1)
		for rest := args[4:]; len(rest) > 0; rest = rest[2:] {
			if wire.Lower(rest[0]) != "count" || len(rest) < 2 {
				return Fails(ErrSyntax)
			}
			n, ok := wire.ParseInt(rest[1])
			if !ok {
				return Fails(ErrNotInteger)
			}
			count = max(n, 0)
		}
		return p.op(args[1], collection.Op{Code: collection.XRange, Flags: flags, Ints: append(ints, count)})
	}
}

// parseIDRange parses the bounds of a range of stream IDs. It returns the first and the last ID, encoded for the
// field Op.Ints.
func parseIDRange(from, to []byte) (ints []int64, errText string) {
	first, errText := parseFirstID(from)
	if errText != "" {
		return nil, errText
	}
	last, errText := parseBound(to, math.MaxUint64, collection.StreamID.Previous, "ERR invalid end ID for the interval")
	return last.AppendInts(first.AppendInts(nil)), errText
}

func parseFirstID(arg []byte) (collection.StreamID, string) {
	return parseBound(arg, 0, collection.StreamID.Next, "ERR invalid start ID for the interval")
}

// parseBound parses the start or end of a range of stream IDs. It returns an inclusive bound, or an error reply.
// missingSeq is the default for an omitted sequence number.
//
// An exclusive bound such as "(5-1" is converted to the adjacent ID by step(). ifNoStep is the error reply to use if
// there is no adjacent ID.
func parseBound(arg []byte, missingSeq uint64, step func(collection.StreamID) (collection.StreamID, bool), ifNoStep string) (collection.StreamID, string) {
	text, excluded := bytes.CutPrefix(arg, []byte("("))
	parse := collection.ParseStreamBound
	if excluded {
		parse = collection.ParseStreamID
	}
	id, ok := parse(text, missingSeq)
	if !ok {
		return id, errStreamID
	}
	if excluded {
		if id, ok = step(id); !ok {
			return id, ifNoStep
		}
	}
	return id, ""
}
