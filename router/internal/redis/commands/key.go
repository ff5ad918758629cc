package commands

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// keyCommands returns the basic commands of Redis's generic group that take keys as arguments, such as DEL and
// EXISTS.
func keyCommands() []Row {
	return []Row{
		{
			Name: "del", Arity: -2, Flags: "write", Keys: AllKeys, Categories: "keyspace",
			Tips: "request_policy:multi_shard response_policy:agg_sum", Group: "generic", Since: "1.0.0",
			Complexity: "O(N) where N is the number of keys", Summary: "Delete keys", Plan: planDelete, Summarize: replyRemoved,
		},
		{
			Name: "unlink", Arity: -2, Flags: "write fast", Keys: AllKeys, Categories: "keyspace",
			Tips: "request_policy:multi_shard response_policy:agg_sum", Group: "generic", Since: "4.0.0",
			Complexity: "O(N) where N is the number of keys", Summary: "Delete keys (the same as DEL)", Plan: planDelete, Summarize: replyRemoved,
		},
		{
			Name: "exists", Arity: -2, Flags: "readonly fast", Keys: AllKeys, Categories: "keyspace",
			Tips: "request_policy:multi_shard response_policy:agg_sum", Group: "generic", Since: "1.0.0",
			Complexity: "O(N) where N is the number of keys", Summary: "Count how many of the keys exist", Plan: planExists, Summarize: replyExisting,
		},
		{
			Name: "touch", Arity: -2, Flags: "readonly fast", Keys: AllKeys, Categories: "keyspace",
			Tips: "request_policy:multi_shard response_policy:agg_sum", Group: "generic", Since: "3.2.1",
			Complexity: "O(N) where N is the number of keys", Summary: "Count how many of the keys exist (nothing is evicted)",
			Plan: planExists, Summarize: replyExisting,
		},
		{
			Name: "type", Arity: 2, Flags: "readonly fast", Keys: OneKey, Categories: "keyspace", Group: "generic", Since: "1.0.0",
			Complexity: "O(1)", Summary: "Get the type of a key", Plan: planType,
		},
	}
}

func planDelete(p *Planner, args [][]byte) Reply {
	seen := make(map[string]bool, len(args)-1)
	for _, key := range args[1:] {
		if !seen[string(key)] {
			seen[string(key)] = true
			p.write(&write.Write{Op: shardcmd.Delete, Key: key})
		}
	}
	return func(w *wire.Writer, responses []*kvpb.Response) { replyRemoved(w, summaryOf(responses)) }
}

func replyRemoved(w *wire.Writer, s Summary) {
	if s.Failed > 0 {
		w.Refuse(s.writeFailure())
		return
	}
	w.Int(int64(s.existed))
}

func planExists(p *Planner, args [][]byte) Reply {
	for _, key := range args[1:] {
		p.Head(key)
	}
	return func(w *wire.Writer, responses []*kvpb.Response) { replyExisting(w, summaryOf(responses)) }
}

func replyExisting(w *wire.Writer, s Summary) {
	if s.Failed > 0 {
		w.Refuse(ErrorOf(s.First))
		return
	}
	w.Int(int64(s.existed))
}

func planType(p *Planner, args [][]byte) Reply {
	p.Head(args[1])
	return replyType
}

var replyType = onSuccess(func(w *wire.Writer, responses []*kvpb.Response) {
	if !responses[0].GetGet().GetFound() {
		w.Simple("none")
		return
	}
	w.Simple(collection.Type(responses[0].GetGet().Type).InRedis().String())
})
