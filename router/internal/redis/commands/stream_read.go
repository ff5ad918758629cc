package commands

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

const (
	errNewOutsideGroup = "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option."
	errLastInGroup     = "ERR The %[1]s ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer " +
		"by specifying a proper ID, or use the > ID to get new messages. The %[1]s ID would just return an empty result set."
)

// streamReader is a parsed XREAD or XREADGROUP.
type streamReader struct {
	grouped bool
	names   [][]byte // the names of the group and of the consumer
	flags   uint32
	count   int64
	blocks  bool
	timeout time.Duration
	keys    [][]byte
	ids     [][]byte // ids holds, for each key, the entry ID after which to read, or a special ID such as "$".
}

func planXRead(p *Planner, args [][]byte) Reply {
	r, errText := parseXRead(args)
	if errText != "" {
		return Fails(errText)
	}
	return r.plan(p, args)
}

// blockOnStreams returns the keys that an XREAD or XREADGROUP waits on, and its timeout. It returns nil if the
// command does not block.
//
// A blocked command may try its read several times. The first try replaces "$" with the stream's last ID. All tries
// share one streamReader, so the later ones use that same ID.
func blockOnStreams(args [][]byte) *Blocking {
	r, errText := parseXRead(args)
	if errText != "" || !r.blocks {
		return nil
	}
	b := &Blocking{Keys: r.keys, Timeout: r.timeout, Plan: r.plan, NeedsKey: r.grouped}
	b.Queue = QueueID{TypeName: collection.Stream.String(), Alone: !r.grouped}
	if r.grouped {
		b.Queue.group = string(r.names[0])
	}
	return b
}

func parseXRead(args [][]byte) (r *streamReader, errText string) {
	r = &streamReader{grouped: bytes.EqualFold(args[0], []byte("xreadgroup"))}
	for rest := args[1:]; r.keys == nil; {
		used, errText := r.parseOption(rest)
		if errText != "" {
			return nil, errText
		}
		rest = rest[used:]
	}
	if r.grouped && r.names == nil {
		return nil, "ERR Missing GROUP option for XREADGROUP"
	}
	return r, ""
}

// parseOption reads the first option in the arguments, and returns how many arguments it has consumed. STREAMS
// consumes all remaining arguments.
func (r *streamReader) parseOption(args [][]byte) (used int, errText string) {
	if len(args) == 0 {
		return 0, ErrSyntax
	}
	switch option, values := wire.Lower(args[0]), args[1:]; {
	case option == "block" && len(values) > 0:
		ms, ok := wire.ParseInt(values[0])
		if !ok {
			return 0, "ERR timeout is not an integer or out of range"
		}
		r.blocks = true
		r.timeout, errText = timeoutOfMs(ms)
		return 2, errText
	case option == "count" && len(values) > 0:
		n, ok := wire.ParseInt(values[0])
		if !ok {
			return 0, ErrNotInteger
		}
		r.count = max(n, 0)
		return 2, ""
	case option == "streams" && len(values)%2 == 1 && r.grouped:
		return 0, "ERR Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified."
	case option == "streams" && len(values)%2 == 1:
		return 0, "ERR Unbalanced 'xread' list of streams: for each stream key an ID or '$' must be specified."
	case option == "streams" && len(values) > 0:
		r.keys, r.ids = values[:len(values)/2], values[len(values)/2:]
		return len(args), ""
	case option == "group" && len(values) > 1 && r.grouped:
		r.names = values[:2]
		return 3, ""
	case option == "group" && len(values) > 1:
		return 0, "ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead."
	case option == "noack" && r.grouped:
		r.flags |= collection.XNoAck
		return 1, ""
	case option == "noack":
		return 0, "ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead."
	}
	return 0, ErrSyntax
}

// plan plans one non-blocking attempt of the read. A read of several streams runs as a job, so that it is atomic
// across them.
func (r *streamReader) plan(p *Planner, _ [][]byte) Reply {
	if op, errText := r.op(0); len(r.keys) == 1 && errText == "" {
		p.op(r.keys[0], op)
		return onGroupOp(r.noGroup(0), onEncoded(r.reply))
	}
	var writes [][]byte
	if r.grouped {
		writes = r.keys
	}
	p.compose(r.keys, writes, r.readAll)
	return onEncoded(func(w *wire.Writer, encoded collection.Reply) {
		_, items := encoded.Next()
		r.reply(w, items)
	})
}

// op returns the op that reads the command's nth stream.
//
// If the client gave an invalid entry ID for that stream, errText is set. The returned op then only checks the key.
// Run it anyway, because Redis reports a bad key before a bad ID.
func (r *streamReader) op(nth int) (op collection.Op, errText string) {
	op = collection.Op{Code: collection.XRead, Flags: r.flags}
	check := collection.Op{Code: collection.XLen}
	if r.grouped {
		op.Code, op.Args = collection.XReadGroup, r.names
		check = hasGroup(r.names[0])
	}
	var after collection.StreamID
	switch id := string(r.ids[nth]); {
	case (id == "$" || id == "+") && r.grouped:
		errText = fmt.Sprintf(errLastInGroup, id)
	case id == "+":
		return lastEntryOp(), ""
	case id == ">" && !r.grouped:
		errText = errNewOutsideGroup
	case id == "$", id == ">":
		op.Flags |= collection.XNew
	default:
		after, errText = parseID(r.ids[nth])
	}
	if errText != "" {
		return check, errText
	}
	op.Ints = append(after.AppendInts(nil), r.count)
	return op, ""
}

// lastEntryOp returns the op that reads the last entry of a stream, like XREVRANGE key + - COUNT 1.
func lastEntryOp() collection.Op {
	first, last := collection.StreamID{}, collection.MaxStreamID()
	return collection.Op{Code: collection.XRange, Flags: collection.XReverse, Ints: append(last.AppendInts(first.AppendInts(nil)), 1)}
}

func (r *streamReader) noGroup(nth int) string {
	if !r.grouped {
		return ""
	}
	return errNoKeyOrGroup(r.keys[nth], r.names[0]) + " in XREADGROUP with GROUP option"
}

// readAll returns an array with the reply of each stream's op.
func (r *streamReader) readAll(k *composer) (collection.Value, error) {
	replies := make([]collection.Value, len(r.keys))
	for nth, key := range r.keys {
		op, errText := r.op(nth)
		v, err := k.run(key, op)
		switch {
		case errors.Is(err, commandError(collection.NoStream)), errors.Is(err, commandError(collection.NoGroup)):
			return v, commandError(r.noGroup(nth))
		case err != nil:
			return v, err
		case errText != "":
			return v, commandError(errText)
		}
		replies[nth] = v
	}
	return listValue(collection.KindArray, replies...), nil
}

// reply writes the command's reply from the concatenated replies of its ops.
func (r *streamReader) reply(w *wire.Writer, replies collection.Reply) {
	each := make([]collection.Reply, len(r.keys))
	found := 0
	for nth := range each {
		each[nth] = replies
		if r.shows(replies) {
			found++
		}
		replies = skipValue(replies)
	}
	if found == 0 {
		r.prepareRetry(each)
		w.NullArray()
		return
	}
	if w.Proto < 3 {
		w.Array(found)
	} else {
		w.Dict(found)
	}
	for nth, entries := range each {
		if !r.shows(entries) {
			continue
		}
		if w.Proto < 3 {
			w.Array(2)
		}
		w.Bulk(r.keys[nth])
		writeNextValue(w, entries)
	}
}

// shows reports whether the reply of XREAD or XREADGROUP should list a stream, given the result of reading that
// stream. A stream without results is left out, unless the command has asked for a consumer's pending entries.
func (r *streamReader) shows(reply collection.Reply) bool {
	v, _ := reply.Next()
	return v.Kind == collection.KindArray && (v.Len > 0 || r.grouped)
}

func skipValue(r collection.Reply) collection.Reply {
	for left := 1; left > 0; left-- {
		var v collection.Value
		v, r = r.Next()
		left += v.Len
	}
	return r
}

// prepareRetry is called when a blocking read has found no entries and will be tried again (C19). For XREAD, it
// replaces each "$" with the stream's current last ID, taken from the replies. Otherwise the next try would skip the
// entries that were added during the wait.
func (r *streamReader) prepareRetry(replies []collection.Reply) {
	if r.grouped {
		r.flags |= collection.XRetry
		return
	}
	r.ids = slices.Clone(r.ids)
	for nth, reply := range replies {
		v, _ := reply.Next()
		r.ids[nth] = bytes.Clone(v.Bytes)
		// The reply normally holds the ID from which to continue. It holds an array instead if the client asked for
		// the last entry ("+") of an empty stream. In that case, read from the start of the stream next time.
		if v.Kind == collection.KindArray {
			r.ids[nth] = []byte("0")
		}
	}
}
