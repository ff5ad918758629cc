package commands

import (
	"math"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

const (
	errGroupNeedsKey = "ERR The XGROUP subcommand requires the key to exist. " +
		"Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically."
	errNoStream = "ERR no such key"
)

func streamGroupCommands() []Row {
	row := rowsOf("stream")
	const each = "O(log N) for each entry"
	sub := func(name string, arity int, flags, since, complexity, summary string, plan planFunc) Row {
		return row(name, arity, flags, since, complexity, summary, plan).on(secondKey)
	}
	return []Row{
		row("xack", -4, "write fast", "5.0.0", each, "Acknowledge pending entries", planOp(collection.XAck)),
		row("xpending", -3, "readonly", "5.0.0", each, "Get the pending entries of a group", planXPending),
		row("xclaim", -6, "write fast", "5.0.0", each, "Give pending entries to a consumer", planXClaim),
		row("xautoclaim", -6, "write fast", "6.2.0", each, "Give idle pending entries to a consumer", planXAutoClaim),
		parent("xgroup", "stream", "5.0.0", "Manage consumer groups",
			sub("xgroup|create", -5, "write denyoom", "5.0.0", "O(log N)", "Create a consumer group", planGroupPosition(collection.XGroupCreate)),
			sub("xgroup|setid", -5, "write", "5.0.0", "O(log N)", "Set the last delivered ID of a group", planGroupPosition(collection.XGroupSetID)),
			sub("xgroup|destroy", 4, "write", "5.0.0", "O(log N)", "Remove a consumer group", planGroupOp(collection.XGroupDestroy, errGroupNeedsKey)),
			sub("xgroup|createconsumer", 5, "write denyoom", "6.2.0", "O(log N)", "Add a consumer to a group",
				planGroupOp(collection.XCreateConsumer, errGroupNeedsKey)),
			sub("xgroup|delconsumer", 5, "write", "5.0.0", each, "Remove a consumer and its pending entries", planGroupOp(collection.XDelConsumer, errGroupNeedsKey)),
			helpRow("xgroup", "stream",
				"CREATE <key> <group> <id | $> [MKSTREAM] [ENTRIESREAD <n>]", "Create a group that gets the entries after the ID.",
				"CREATECONSUMER <key> <group> <consumer>", "Add a consumer.",
				"DELCONSUMER <key> <group> <consumer>", "Remove a consumer and its pending entries.",
				"DESTROY <key> <group>", "Remove a group.",
				"SETID <key> <group> <id | $> [ENTRIESREAD <n>]", "Set the last delivered ID."),
		),
		parent("xinfo", "stream", "5.0.0", "Describe streams",
			sub("xinfo|stream", -3, "readonly", "5.0.0", "O(log N)", "Describe a stream", planXInfoStream),
			sub("xinfo|groups", 3, "readonly", "5.0.0", "O(log N) for each group", "List the groups of a stream", planGroupOp(collection.XInfoGroups, errNoStream)),
			sub("xinfo|consumers", 4, "readonly", "5.0.0", "O(log N) for each consumer",
				"List the consumers of a group", planGroupOp(collection.XInfoConsumers, errNoStream)),
			helpRow("xinfo", "stream",
				"CONSUMERS <key> <group>", "List the consumers of a group.", "GROUPS <key>", "List the groups of a stream.",
				"STREAM <key> [FULL [COUNT <count>]]", "Describe a stream."),
		),
	}
}

// onGroupOp adds error handling to r, the Reply of an op on a consumer group. The first argument is the error reply
// for a missing key or group. r is called only if the op has succeeded.
func onGroupOp(missing string, r Reply) Reply { return onMissing(missing, missing, r) }

func onMissing(noStream, noGroup string, r Reply) Reply {
	return func(w *wire.Writer, responses []*kvpb.Response) {
		encoded, d := write.ReplyOf(responses[0])
		if d != nil {
			w.Refuse(ErrorOf(d))
			return
		}
		switch v, _ := encoded.Next(); {
		case v.Kind != collection.KindError:
			r(w, responses)
		case string(v.Bytes) == collection.NoStream:
			w.Fail(noStream)
		case string(v.Bytes) == collection.NoGroup:
			w.Fail(noGroup)
		default:
			w.Refuse(encoded.Err())
		}
	}
}

func errNoKeyOrGroup(key, group []byte) string {
	return "NOGROUP No such key '" + Shown(key, MaxKeyBytes) + "' or consumer group '" + Shown(group, collection.MaxGroupName) + "'"
}

func errNoGroup(key, group []byte) string {
	return "NOGROUP No such consumer group '" + Shown(group, collection.MaxGroupName) + "' for key name '" + Shown(key, MaxKeyBytes) + "'"
}

func errSubcommandSyntax(args [][]byte) string {
	return "ERR unknown subcommand or wrong number of arguments for '" + Shown(args[1], 128) + "'. Try " + strings.ToUpper(string(args[0])) + " HELP."
}

// hasGroup returns an op that only checks that a consumer group exists. For some commands, Redis reports a missing
// group before an invalid argument. To match that order, those commands run this op before they reject an argument.
func hasGroup(name []byte) collection.Op {
	return collection.Op{Code: collection.XHasGroup, Args: [][]byte{name}}
}

// planGroupOp plans a stream subcommand of the form "COMMAND SUBCOMMAND key [group ...]". noStream is the error reply
// for a missing key.
func planGroupOp(code collection.Code, noStream string) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		op := collection.Op{Code: code, Args: args[3:]}
		return onMissing(noStream, errNoGroup(args[2], op.Arg(0)), p.op(args[2], op))
	}
}

// planGroupPosition plans XGROUP CREATE and SETID.
func planGroupPosition(code collection.Code) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		op := collection.Op{Code: code, Ints: []int64{-1}, Args: args[3:5]}
		for rest := args[5:]; len(rest) > 0; rest = rest[1:] {
			switch option := wire.Lower(rest[0]); {
			case option == "mkstream" && code == collection.XGroupCreate:
				op.Flags |= collection.XCreate
			case option == "entriesread" && len(rest) > 1:
				rest = rest[1:]
				var ok bool
				if op.Ints[0], ok = wire.ParseInt(rest[0]); !ok {
					return Fails(ErrNotInteger)
				}
				if op.Ints[0] < -1 {
					return Fails("ERR value for ENTRIESREAD must be positive or -1")
				}
			default:
				return Fails(errSubcommandSyntax(args))
			}
		}
		if len(args) > 8 { // More than 8 arguments are possible only if an option is repeated. Refuse that.
			return Fails(errSubcommandSyntax(args))
		}
		return onMissing(errGroupNeedsKey, errNoGroup(args[2], args[3]), p.op(args[2], op))
	}
}

func planXInfoStream(p *Planner, args [][]byte) Reply {
	op, errText := parseXInfoStream(args)
	if errText != "" {
		// Check the key anyway, because Redis reports a missing key before invalid options.
		p.op(args[2], collection.Op{Code: collection.XInfoGroups})
		return onGroupOp("", Fails(errText))
	}
	return p.op(args[2], op)
}

func parseXInfoStream(args [][]byte) (op collection.Op, errText string) {
	switch options := args[3:]; {
	case len(options) == 0:
		return collection.Op{Code: collection.XInfoStream}, ""
	case len(options) == 1 && wire.Lower(options[0]) == "full":
		return collection.Op{Code: collection.XInfoFull, Ints: []int64{defaultInfoCount}}, ""
	case len(options) != 3 || wire.Lower(options[0]) != "full" || wire.Lower(options[1]) != "count":
		return op, errSubcommandSyntax(args)
	}
	count, ok := wire.ParseInt(args[5])
	if !ok {
		return op, ErrNotInteger
	}
	if count < 0 {
		count = defaultInfoCount
	}
	return collection.Op{Code: collection.XInfoFull, Ints: []int64{count}}, ""
}

func planXPending(p *Planner, args [][]byte) Reply {
	op, errText := collection.Op{Code: collection.XPending, Args: args[2:3]}, ""
	if len(args) > 3 {
		op, errText = parseXPendingRange(args[2], args[3:])
	}
	if errText != "" {
		return Fails(errText)
	}
	return onGroupOp(errNoKeyOrGroup(args[1], args[2]), p.op(args[1], op))
}

// parseXPendingRange reads the arguments "[IDLE ms] first last count [consumer]" of XPENDING.
func parseXPendingRange(group []byte, args [][]byte) (op collection.Op, errText string) {
	if len(args) < 3 || len(args) > 6 {
		return op, ErrSyntax
	}
	var minIdle int64
	var ok bool
	if wire.Lower(args[0]) == "idle" {
		if minIdle, ok = wire.ParseInt(args[1]); !ok {
			return op, ErrNotInteger
		}
		if args = args[2:]; len(args) < 3 {
			return op, ErrSyntax
		}
	}
	count, ok := wire.ParseInt(args[2])
	if !ok {
		return op, ErrNotInteger
	}
	ints, errText := parseIDRange(args[0], args[1])
	op = collection.Op{Code: collection.XPendingRange, Ints: append(ints, count, minIdle), Args: [][]byte{group}}
	if len(args) > 3 {
		op.Args = append(op.Args, args[3])
	}
	return op, errText
}

func planXClaim(p *Planner, args [][]byte) Reply {
	missing := errNoKeyOrGroup(args[1], args[2])
	op, errText := parseXClaim(args)
	if errText != "" {
		p.op(args[1], hasGroup(args[2]))
		return onGroupOp(missing, Fails(errText))
	}
	return onGroupOp(missing, p.op(args[1], op))
}

// These are the indexes in Op.Ints at which the op of XCLAIM holds its options and IDs.
const (
	claimMinIdle = iota
	claimTime
	claimCount
	claimLastID
	claimIDs = claimLastID + 2
)

func parseXClaim(args [][]byte) (op collection.Op, errText string) {
	op = collection.Op{Code: collection.XClaim, Ints: make([]int64, claimIDs), Args: args[2:4]}
	op.Ints[claimCount] = -1
	var ok bool
	if op.Ints[claimMinIdle], ok = wire.ParseInt(args[4]); !ok {
		return op, "ERR Invalid min-idle-time argument for XCLAIM"
	}
	rest := args[5:]
	for ; len(rest) > 0; rest = rest[1:] {
		id, ok := collection.ParseStreamID(rest[0], 0)
		if !ok {
			break
		}
		op.Ints = id.AppendInts(op.Ints)
	}
	for len(rest) > 0 && errText == "" {
		var used int
		used, errText = parseClaimOption(&op, rest)
		rest = rest[used:]
	}
	return op, errText
}

func parseClaimOption(op *collection.Op, args [][]byte) (used int, errText string) {
	option := wire.Lower(args[0])
	number := func(at int) (used int, errText string) {
		var ok bool
		if op.Ints[at], ok = wire.ParseInt(args[1]); !ok {
			return 0, "ERR Invalid " + strings.ToUpper(option) + " option argument for XCLAIM"
		}
		return 2, ""
	}
	switch hasValue := len(args) > 1; {
	case option == "force":
		op.Flags |= collection.XForce
		return 1, ""
	case option == "justid":
		op.Flags |= collection.XJustID
		return 1, ""
	case option == "idle" && hasValue:
		op.Flags = op.Flags&^collection.XDelivered | collection.XIdle
		return number(claimTime)
	case option == "time" && hasValue:
		op.Flags = op.Flags&^collection.XIdle | collection.XDelivered
		return number(claimTime)
	case option == "retrycount" && hasValue:
		return number(claimCount)
	case option == "lastid" && hasValue:
		id, errText := parseID(args[1])
		copy(op.Ints[claimLastID:], id.AppendInts(nil))
		return 2, errText
	}
	return 0, "ERR Unrecognized XCLAIM option '" + Shown(args[0], 128) + "'"
}

func planXAutoClaim(p *Planner, args [][]byte) Reply {
	minIdle, ok := wire.ParseInt(args[4])
	if !ok {
		return Fails("ERR Invalid min-idle-time argument for XAUTOCLAIM")
	}
	first, errText := parseFirstID(args[5])
	if errText != "" {
		return Fails(errText)
	}
	op, count := collection.Op{Code: collection.XAutoClaim, Args: args[2:4]}, int64(defaultAutoClaims)
	for rest := args[6:]; len(rest) > 0; rest = rest[1:] {
		switch option := wire.Lower(rest[0]); {
		case option == "justid":
			op.Flags |= collection.XJustID
		case option == "count" && len(rest) > 1:
			rest = rest[1:]
			// Redis has the same upper bound for the count.
			if count, ok = wire.ParseInt(rest[0]); !ok || count < 1 || count > math.MaxInt64/16 {
				return Fails("ERR COUNT must be > 0")
			}
		default:
			return Fails(ErrSyntax)
		}
	}
	op.Ints = first.AppendInts([]int64{minIdle, count})
	return onGroupOp(errNoKeyOrGroup(args[1], args[2]), p.op(args[1], op))
}
