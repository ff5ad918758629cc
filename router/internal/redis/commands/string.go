package commands

import (
	"math"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

func stringCommands() []Row {
	return []Row{
		{
			Name: "get", Arity: 2, Flags: "readonly fast", Keys: OneKey, Categories: "string", Group: "string", Since: "1.0.0",
			Complexity: "O(1)", Summary: "Get the value of a key", Plan: planGet,
		},
		{
			Name: "set", Arity: -3, Flags: "write denyoom", Keys: OneKey, Categories: "string", Group: "string", Since: "1.0.0",
			Complexity: "O(1)", Summary: "Set the value of a key", Plan: planSet,
		},
		{
			Name: "setnx", Arity: 3, Flags: "write denyoom fast", Keys: OneKey, Categories: "string", Group: "string", Since: "1.0.0",
			Complexity: "O(1)", Summary: "Set the value of a key that does not exist", Plan: planSetNX,
		},
		{
			Name: "setex", Arity: 4, Flags: "write denyoom", Keys: OneKey, Categories: "string", Group: "string", Since: "2.0.0",
			Complexity: "O(1)", Summary: "Set the value of a key and its expiry in seconds", Plan: planSetEx(1000),
		},
		{
			Name: "psetex", Arity: 4, Flags: "write denyoom", Keys: OneKey, Categories: "string", Group: "string", Since: "2.6.0",
			Complexity: "O(1)", Summary: "Set the value of a key and its expiry in milliseconds", Plan: planSetEx(1),
		},
		{
			Name: "getset", Arity: 3, Flags: "write denyoom fast", Keys: OneKey, Categories: "string", Group: "string", Since: "1.0.0",
			Complexity: "O(1)", Summary: "Set the value of a key and get the one before", Plan: planGetSet,
		},
		{
			Name: "getdel", Arity: 2, Flags: "write fast", Keys: OneKey, Categories: "string", Group: "string", Since: "6.2.0",
			Complexity: "O(1)", Summary: "Get the value of a key and delete the key", Plan: planGetDel,
		},
		{
			Name: "getex", Arity: -2, Flags: "write fast", Keys: OneKey, Categories: "string", Group: "string", Since: "6.2.0",
			Complexity: "O(1)", Summary: "Get the value of a key and set, move or remove its expiry", Plan: planGetEx,
		},
		{
			Name: "mget", Arity: -2, Flags: "readonly fast", Keys: AllKeys, Categories: "string", Tips: "request_policy:multi_shard",
			Group: "string", Since: "1.0.0", Complexity: "O(N) where N is the number of keys",
			Summary: "Get the values of several keys", Plan: planMGet, Summarize: replyValues,
		},
		{
			Name: "mset", Arity: -3, Flags: "write denyoom", Keys: keyPairs, Categories: "string",
			Tips: "request_policy:multi_shard response_policy:all_succeeded", Group: "string", Since: "1.0.1",
			Complexity: "O(N) where N is the number of keys", Summary: "Set the values of several keys", Plan: planMSet, Summarize: replyWritten,
		},
		{
			Name: "msetnx", Arity: -3, Flags: "write denyoom", Keys: keyPairs, Categories: "string",
			Tips: "request_policy:multi_shard response_policy:agg_min", Group: "string", Since: "1.0.1",
			Complexity: "O(N) where N is the number of keys", Solo: true,
			Summary: "Set the values of several keys at once, if none exists", Plan: planMSetNX,
		},
		{
			Name: "msetex", Arity: -4, Flags: "write denyoom movablekeys", Keys: countedPairs, Categories: "string",
			Tips: "request_policy:multi_shard response_policy:all_succeeded", Group: "string", Since: "8.4.0",
			Complexity: "O(N) where N is the number of keys", Solo: true,
			Summary: "Set the values and the expiry of several keys at once", Plan: planMSetEx,
		},
		{
			Name: "lcs", Arity: -3, Flags: "readonly", Keys: twoKeys, Categories: "string", Group: "string", Since: "7.0.0",
			Complexity: "O(N*M) for values of N and M bytes", Summary: "Find the longest common subsequence of two values", Plan: planLCS,
		},
		{
			Name: "strlen", Arity: 2, Flags: "readonly fast", Keys: OneKey, Categories: "string", Group: "string", Since: "2.2.0",
			Complexity: "O(1)", Summary: "Get the length of a value", Plan: planStrLen,
		},
		{
			Name: "getrange", Arity: 4, Flags: "readonly", Keys: OneKey, Categories: "string", Group: "string", Since: "2.4.0",
			Complexity: "O(N) where N is the length of the part", Summary: "Get a part of a value", Plan: planGetRange,
		},
		{
			Name: "substr", Arity: 4, Flags: "readonly", Keys: OneKey, Categories: "string", Group: "string", Since: "1.0.0",
			Complexity: "O(N) where N is the length of the part", Summary: "Get a part of a value (the old name of GETRANGE)", Plan: planGetRange,
		},
		{
			Name: "setrange", Arity: 4, Flags: "write denyoom", Keys: OneKey, Categories: "string", Group: "string", Since: "2.2.0",
			Complexity: "O(N) where N is the length of the part", Summary: "Overwrite a part of a value", Plan: planSetRange,
		},
		{
			Name: "append", Arity: 3, Flags: "write denyoom fast", Keys: OneKey, Categories: "string", Group: "string", Since: "2.0.0",
			Complexity: "O(1)", Summary: "Append to a value", Plan: planAppend,
		},
	}
}

func planGet(p *Planner, args [][]byte) Reply {
	p.get(args[1])
	return replyValue
}

func replyValue(w *wire.Writer, responses []*kvpb.Response) {
	if d := responses[0].GetError(); d != nil {
		w.Refuse(ErrorOf(d))
		return
	}
	writeFound(w, responses[0].GetGet())
}

func writeFound(w *wire.Writer, r *kvpb.GetResponse) {
	if !r.GetFound() {
		w.Null()
		return
	}
	w.Bulk(r.Value)
}

func writeRecord(w *wire.Writer, r *kvpb.Record) {
	if r == nil {
		w.Null()
		return
	}
	w.Bulk(r.Value)
}

func planSet(p *Planner, args [][]byte) Reply {
	o, errText := parseSet(p.Name, args[3:])
	if errText != "" {
		return Fails(errText)
	}
	put := write.Write{Op: shardcmd.Put, Key: args[1], Value: args[2], ReturnPrevious: o.get, Expiry: o.expiry}
	r := replyApplied
	if o.get {
		r = replyPrevious
	}
	if o.test == "ifne" {
		return p.writeUnless(&put, o.condition, r)
	}
	put.Condition = o.condition
	p.write(&put)
	return r
}

// replyPrevious replies with the value that the key had before a write, even if the write was not applied.
var replyPrevious = onSuccess(func(w *wire.Writer, responses []*kvpb.Response) {
	writeRecord(w, write.ResultOf(responses[0]).Previous)
})

func replyApplied(w *wire.Writer, responses []*kvpb.Response) {
	switch d := responses[0].GetError(); {
	case d != nil:
		w.Refuse(ErrorOf(d))
	case write.ResultOf(responses[0]).Applied:
		w.OK()
	default:
		w.Null()
	}
}

func absent() *kvpb.Condition {
	return &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}, OmitValue: true}
}

func present() *kvpb.Condition { return &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}} }

func planSetNX(p *Planner, args [][]byte) Reply {
	p.write(&write.Write{Op: shardcmd.Put, Key: args[1], Value: args[2], Condition: absent()})
	return replyWhetherApplied
}

var replyWhetherApplied = onSuccess(func(w *wire.Writer, responses []*kvpb.Response) {
	w.Truth(write.ResultOf(responses[0]).Applied)
})

func planSetEx(unit int64) func(*Planner, [][]byte) Reply {
	return func(p *Planner, args [][]byte) Reply {
		expiry, errText := parseTTL(p.Name, args[2], unit)
		if errText != "" {
			return Fails(errText)
		}
		p.write(&write.Write{Op: shardcmd.Put, Key: args[1], Value: args[3], Expiry: expiry})
		return replyApplied
	}
}

func planGetSet(p *Planner, args [][]byte) Reply {
	p.write(&write.Write{Op: shardcmd.Put, Key: args[1], Value: args[2], ReturnPrevious: true})
	return replyPrevious
}

func planGetDel(p *Planner, args [][]byte) Reply {
	p.write(&write.Write{Op: shardcmd.Delete, Key: args[1], ReturnPrevious: true})
	return replyPrevious
}

func planGetEx(p *Planner, args [][]byte) Reply {
	o, errText := parseGetEx(p.Name, args[2:])
	switch {
	case errText != "":
		return Fails(errText)
	case o.badExpiry != "":
		p.Head(args[1])
		return onString(func(w *wire.Writer, responses []*kvpb.Response) {
			if !responses[0].GetGet().GetFound() {
				w.Null() // Redis reports a missing key before an invalid expiry time
				return
			}
			w.Fail(o.badExpiry)
		})
	case o.expiry == nil:
		p.get(args[1])
		return replyValue
	}
	change := write.Write{Op: shardcmd.Expire, Key: args[1], Expiry: o.expiry, ReturnPrevious: true}
	// Make PERSIST do nothing on a key that has no expiry. Without this condition, such a key would get a new
	// version, and WATCH would see a change.
	if o.expiry.GetNever() {
		change.When = kvpb.ExpireWhen_EXPIRE_WHEN_HAS_ONE
	}
	p.write(&change)
	return replyPrevious
}

func planMGet(p *Planner, args [][]byte) Reply {
	for _, key := range args[1:] {
		p.get(key)
	}
	return replyEachValue
}

// replyEachValue writes the value of each key, and null for a key that holds a collection.
func replyEachValue(w *wire.Writer, responses []*kvpb.Response) {
	for _, a := range responses {
		if d := a.GetError(); d != nil && !isWrongType(d) {
			w.Refuse(ErrorOf(d))
			return
		}
	}
	w.Array(len(responses))
	for _, a := range responses {
		writeFound(w, a.GetGet())
	}
}

func replyValues(w *wire.Writer, s Summary) {
	if s.Failed > 0 {
		w.Refuse(ErrorOf(s.First))
		return
	}
	w.Array(len(s.Values))
	for _, value := range s.Values {
		if value == nil {
			w.Null()
			continue
		}
		w.Bulk(value)
	}
}

func planMSet(p *Planner, args [][]byte) Reply {
	pairs, ok := lastOfEach(args[1:])
	if !ok {
		return Fails(ErrArity(p.Name))
	}
	for _, pair := range pairs {
		p.write(&write.Write{Op: shardcmd.Put, Key: pair[0], Value: pair[1]})
	}
	return func(w *wire.Writer, responses []*kvpb.Response) { replyWritten(w, summaryOf(responses)) }
}

func replyWritten(w *wire.Writer, s Summary) {
	if s.Failed > 0 {
		w.Refuse(s.writeFailure())
		return
	}
	w.OK()
}

// lastOfEach splits arguments into pairs of key and value, and keeps the last pair of each key.
func lastOfEach(args [][]byte) (pairs [][2][]byte, ok bool) {
	if len(args)%2 != 0 {
		return nil, false
	}
	at := make(map[string]int, len(args)/2)
	for i := 0; i < len(args); i += 2 {
		pair := [2][]byte{args[i], args[i+1]}
		if n, again := at[string(args[i])]; again {
			pairs[n] = pair
			continue
		}
		at[string(args[i])] = len(pairs)
		pairs = append(pairs, pair)
	}
	return pairs, true
}

func planMSetNX(p *Planner, args [][]byte) Reply {
	pairs, ok := lastOfEach(args[1:])
	if !ok {
		return Fails(ErrArity(p.Name))
	}
	p.putAll(pairs, absent(), nil)
	return replyAllApplied
}

func planMSetEx(p *Planner, args [][]byte) Reply {
	n, ok := wire.ParseInt(args[1])
	rest := args[2:]
	switch {
	case !ok || n < 1 || n > math.MaxInt32:
		return Fails("ERR invalid numkeys value")
	case n > int64(len(rest)/2):
		return Fails("ERR wrong number of key-value pairs")
	}
	o, errText := parseSet(p.Name, rest[2*n:])
	switch {
	case o.get || o.test == "ifeq" || o.test == "ifne":
		return Fails(ErrSyntax)
	case errText != "":
		return Fails(errText)
	}
	pairs, _ := lastOfEach(rest[:2*n])
	p.putAll(pairs, o.condition, o.expiry)
	return replyAllApplied
}

var replyAllApplied = onSuccess(func(w *wire.Writer, responses []*kvpb.Response) {
	w.Truth(responses[0].GetBatchWrite().GetApplied())
})

// putAll plans one atomic batch that puts all pairs, or none if a key fails the condition.
func (p *Planner) putAll(pairs [][2][]byte, condition *kvpb.Condition, expiry *kvpb.Expiry) {
	b := &kvpb.BatchWriteRequest{Atomic: true}
	for _, pair := range pairs {
		p.write(&write.Write{Op: shardcmd.Put, Key: pair[0], Value: pair[1], Condition: condition, Expiry: expiry})
	}
	if p.Refusal != nil {
		// One of the puts was refused. Return now, because p.Reset below would clear p.OverLimit, which the caller
		// still needs.
		return
	}
	first := p.Requests[0].Key
	anyKeys, hash := false, partition.Of(first)
	for _, req := range p.Requests {
		b.Writes = append(b.Writes, write.ToBatch(req.Request))
		anyKeys = anyKeys || partition.Of(req.Key) != hash
	}
	needsJob := p.NeedsJob || len(pairs) > shardcmd.MaxBatch
	p.Reset()
	p.NeedsJob = needsJob
	p.Requests = append(p.Requests, KeyRequest{
		Request: &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: b}}, Key: first, Write: true, HasPrevious: true, AnyKeys: anyKeys,
	})
}
