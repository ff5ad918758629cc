package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// stringCommands are those of Redis's string group that set and get values.
func stringCommands() []command {
	return []command{
		{
			name: "get", arity: 2, flags: "readonly fast", keys: oneKey, categories: "string", group: "string", since: "1.0.0",
			complexity: "O(1)", summary: "Get the value of a key", plan: planGet,
		},
		{
			name: "set", arity: -3, flags: "write denyoom", keys: oneKey, categories: "string", group: "string", since: "1.0.0",
			complexity: "O(1)", summary: "Set the value of a key", plan: planSet,
		},
		{
			name: "setnx", arity: 3, flags: "write denyoom fast", keys: oneKey, categories: "string", group: "string", since: "1.0.0",
			complexity: "O(1)", summary: "Set the value of a key that does not exist", plan: planSetNX,
		},
		{
			name: "setex", arity: 4, flags: "write denyoom", keys: oneKey, categories: "string", group: "string", since: "2.0.0",
			complexity: "O(1)", summary: "Set the value of a key and its expiry in seconds", plan: planSetEx(1000),
		},
		{
			name: "psetex", arity: 4, flags: "write denyoom", keys: oneKey, categories: "string", group: "string", since: "2.6.0",
			complexity: "O(1)", summary: "Set the value of a key and its expiry in milliseconds", plan: planSetEx(1),
		},
		{
			name: "getset", arity: 3, flags: "write denyoom fast", keys: oneKey, categories: "string", group: "string", since: "1.0.0",
			complexity: "O(1)", summary: "Set the value of a key and get the one before", plan: planGetSet,
		},
		{
			name: "getdel", arity: 2, flags: "write fast", keys: oneKey, categories: "string", group: "string", since: "6.2.0",
			complexity: "O(1)", summary: "Get the value of a key and delete the key", plan: planGetDel,
		},
		{
			name: "getex", arity: -2, flags: "write fast", keys: oneKey, categories: "string", group: "string", since: "6.2.0",
			complexity: "O(1)", summary: "Get the value of a key and set, move or remove its expiry", plan: planGetEx,
		},
		{
			name: "mget", arity: -2, flags: "readonly fast", keys: allKeys, categories: "string", tips: "request_policy:multi_shard",
			group: "string", since: "1.0.0", complexity: "O(N) where N is the number of keys",
			summary: "Get the values of several keys", plan: planMGet, summarize: replyValues,
		},
		{
			name: "mset", arity: -3, flags: "write denyoom", keys: keyPairs, categories: "string",
			tips: "request_policy:multi_shard response_policy:all_succeeded", group: "string", since: "1.0.1",
			complexity: "O(N) where N is the number of keys", summary: "Set the values of several keys", plan: planMSet, summarize: replyWritten,
		},
		{
			name: "msetnx", arity: -3, flags: "write denyoom", keys: keyPairs, categories: "string",
			tips: "request_policy:multi_shard response_policy:agg_min", group: "string", since: "1.0.1",
			complexity: "O(N) where N is the number of keys", solo: true,
			summary: "Set the values of several keys at once, if none exists", plan: planMSetNX,
		},
		{
			name: "strlen", arity: 2, flags: "readonly fast", keys: oneKey, categories: "string", group: "string", since: "2.2.0",
			complexity: "O(1)", summary: "Get the length of a value", plan: planStrLen,
		},
		{
			name: "getrange", arity: 4, flags: "readonly", keys: oneKey, categories: "string", group: "string", since: "2.4.0",
			complexity: "O(N) where N is the length of the value", summary: "Get a part of a value", plan: planGetRange,
		},
		{
			name: "substr", arity: 4, flags: "readonly", keys: oneKey, categories: "string", group: "string", since: "1.0.0",
			complexity: "O(N) where N is the length of the value", summary: "Get a part of a value (the old name of GETRANGE)", plan: planGetRange,
		},
		{
			name: "setrange", arity: 4, flags: "write denyoom", keys: oneKey, categories: "string", group: "string", since: "2.2.0",
			complexity: "O(N) where N is the length of the value", summary: "Overwrite a part of a value", plan: planSetRange,
		},
		{
			name: "append", arity: 3, flags: "write denyoom fast", keys: oneKey, categories: "string", group: "string", since: "2.0.0",
			complexity: "O(N) where N is the length of the value", summary: "Append to a value", plan: planAppend,
		},
	}
}

func planGet(p *planner, args [][]byte) reply {
	p.get(args[1])
	return replyValue
}

func replyValue(w *writer, responses []*kvpb.Response) {
	if d := responses[0].GetError(); d != nil {
		w.fail(textOf(d))
		return
	}
	w.value(responses[0].GetGet())
}

func (w *writer) value(r *kvpb.GetResponse) {
	if !r.GetFound() {
		w.null()
		return
	}
	w.bulk(r.Value)
}

func (w *writer) record(r *kvpb.Record) {
	if r == nil {
		w.null()
		return
	}
	w.bulk(r.Value)
}

func planSet(p *planner, args [][]byte) reply {
	o, errText := parseSet(p.name, args[3:])
	if errText != "" {
		return fails(errText)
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

// replyPrevious writes the previous value, whether or not it was replaced.
var replyPrevious = onSuccess(func(w *writer, responses []*kvpb.Response) {
	w.record(write.ResultOf(responses[0]).Previous)
})

func replyApplied(w *writer, responses []*kvpb.Response) {
	switch d := responses[0].GetError(); {
	case d != nil:
		w.fail(textOf(d))
	case write.ResultOf(responses[0]).Applied:
		w.ok()
	default:
		w.null()
	}
}

func absent() *kvpb.Condition { return &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}} }

func present() *kvpb.Condition { return &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}} }

func planSetNX(p *planner, args [][]byte) reply {
	p.write(&write.Write{Op: shardcmd.Put, Key: args[1], Value: args[2], Condition: absent()})
	return replyWhetherApplied
}

var replyWhetherApplied = onSuccess(func(w *writer, responses []*kvpb.Response) {
	w.truth(write.ResultOf(responses[0]).Applied)
})

func planSetEx(unit int64) func(*planner, [][]byte) reply {
	return func(p *planner, args [][]byte) reply {
		expiry, errText := parseTTL(p.name, args[2], unit)
		if errText != "" {
			return fails(errText)
		}
		p.write(&write.Write{Op: shardcmd.Put, Key: args[1], Value: args[3], Expiry: expiry})
		return replyApplied
	}
}

func planGetSet(p *planner, args [][]byte) reply {
	p.write(&write.Write{Op: shardcmd.Put, Key: args[1], Value: args[2], ReturnPrevious: true})
	return replyPrevious
}

func planGetDel(p *planner, args [][]byte) reply {
	p.write(&write.Write{Op: shardcmd.Delete, Key: args[1], ReturnPrevious: true})
	return replyPrevious
}

func planGetEx(p *planner, args [][]byte) reply {
	o, errText := parseGetEx(p.name, args[2:])
	switch {
	case errText != "":
		return fails(errText)
	case o.badExpiry != "":
		p.head(args[1])
		return onString(func(w *writer, responses []*kvpb.Response) {
			if !responses[0].GetGet().GetFound() {
				w.null() // Redis looks for the key before it looks at the time
				return
			}
			w.fail(o.badExpiry)
		})
	case o.expiry == nil:
		p.get(args[1])
		return replyValue
	}
	change := write.Write{Op: shardcmd.Expire, Key: args[1], Expiry: o.expiry, ReturnPrevious: true}
	if o.expiry.GetNever() { // a key without expiry keeps its version, which WATCH compares
		change.When = kvpb.ExpireWhen_EXPIRE_WHEN_HAS_ONE
	}
	p.write(&change)
	return replyPrevious
}

func planMGet(p *planner, args [][]byte) reply {
	for _, key := range args[1:] {
		p.get(key)
	}
	return replyEachValue
}

// replyEachValue gives nil for a collection.
func replyEachValue(w *writer, responses []*kvpb.Response) {
	for _, a := range responses {
		if d := a.GetError(); d != nil && !d.WrongType {
			w.fail(textOf(d))
			return
		}
	}
	w.array(len(responses))
	for _, a := range responses {
		w.value(a.GetGet())
	}
}

func replyValues(w *writer, s summary) {
	if s.failed > 0 {
		w.fail(textOf(s.first))
		return
	}
	w.array(len(s.values))
	for _, value := range s.values {
		if value == nil {
			w.null()
			continue
		}
		w.bulk(value)
	}
}

func planMSet(p *planner, args [][]byte) reply {
	pairs, ok := lastOfEach(args[1:])
	if !ok {
		return fails(errArity(p.name))
	}
	for _, pair := range pairs {
		p.write(&write.Write{Op: shardcmd.Put, Key: pair[0], Value: pair[1]})
	}
	return func(w *writer, responses []*kvpb.Response) { replyWritten(w, summaryOf(responses)) }
}

func replyWritten(w *writer, s summary) {
	if s.failed > 0 {
		w.fail(s.writeFailure())
		return
	}
	w.ok()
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

func planMSetNX(p *planner, args [][]byte) reply {
	pairs, ok := lastOfEach(args[1:])
	if !ok {
		return fails(errArity(p.name))
	}
	p.putAllIfNone(pairs)
	return replyAllApplied
}

var replyAllApplied = onSuccess(func(w *writer, responses []*kvpb.Response) {
	w.truth(responses[0].GetBatchWrite().GetApplied())
})

// putAllIfNone plans one atomic batch that puts all pairs, or none if a key exists.
func (p *planner) putAllIfNone(pairs [][2][]byte) {
	b := &kvpb.BatchWriteRequest{Atomic: true}
	for _, pair := range pairs {
		p.write(&write.Write{Op: shardcmd.Put, Key: pair[0], Value: pair[1], Condition: absent()})
	}
	anyKeys, hash := false, partition.Of(pairs[0][0])
	for _, req := range p.requests {
		b.Writes = append(b.Writes, write.ToBatch(req.request))
		anyKeys = anyKeys || partition.Of(req.key) != hash
	}
	p.reset()
	p.needsJob = len(pairs) > shardcmd.MaxBatch
	p.requests = append(p.requests, keyRequest{
		request: &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: b}}, key: pairs[0][0], write: true, hasPrevious: true, anyKeys: anyKeys,
	})
}

func (w *writer) truth(yes bool) {
	if yes {
		w.int(1)
		return
	}
	w.int(0)
}
