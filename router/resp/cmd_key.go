package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// keyCommands are those of Redis's generic group that name their keys.
func keyCommands() []command {
	return []command{
		{
			name: "del", arity: -2, flags: "write", keys: allKeys, categories: "keyspace",
			tips: "request_policy:multi_shard response_policy:agg_sum", group: "generic", since: "1.0.0",
			complexity: "O(N) where N is the number of keys", summary: "Delete keys", plan: planDelete, summarize: replyRemoved,
		},
		{
			name: "unlink", arity: -2, flags: "write fast", keys: allKeys, categories: "keyspace",
			tips: "request_policy:multi_shard response_policy:agg_sum", group: "generic", since: "4.0.0",
			complexity: "O(N) where N is the number of keys", summary: "Delete keys (the same as DEL)", plan: planDelete, summarize: replyRemoved,
		},
		{
			name: "exists", arity: -2, flags: "readonly fast", keys: allKeys, categories: "keyspace",
			tips: "request_policy:multi_shard response_policy:agg_sum", group: "generic", since: "1.0.0",
			complexity: "O(N) where N is the number of keys", summary: "Count how many of the keys exist", plan: planExists, summarize: replyExisting,
		},
		{
			name: "touch", arity: -2, flags: "readonly fast", keys: allKeys, categories: "keyspace",
			tips: "request_policy:multi_shard response_policy:agg_sum", group: "generic", since: "3.2.1",
			complexity: "O(N) where N is the number of keys", summary: "Count how many of the keys exist (nothing is evicted)", plan: planExists, summarize: replyExisting,
		},
		{
			name: "type", arity: 2, flags: "readonly fast", keys: oneKey, categories: "keyspace", group: "generic", since: "1.0.0",
			complexity: "O(1)", summary: "Get the type of a key", plan: planType,
		},
	}
}

func planDelete(p *planner, args [][]byte) reply {
	seen := make(map[string]bool, len(args)-1)
	for _, key := range args[1:] {
		if !seen[string(key)] {
			seen[string(key)] = true
			p.write(&write.Write{Op: shardcmd.Delete, Key: key})
		}
	}
	return func(w *writer, responses []*kvpb.Response) { replyRemoved(w, summaryOf(responses)) }
}

func replyRemoved(w *writer, s summary) {
	if s.failed > 0 {
		w.fail(s.writeFailure())
		return
	}
	w.int(int64(s.existed))
}

func planExists(p *planner, args [][]byte) reply {
	for _, key := range args[1:] {
		p.head(key)
	}
	return func(w *writer, responses []*kvpb.Response) { replyExisting(w, summaryOf(responses)) }
}

func replyExisting(w *writer, s summary) {
	if s.failed > 0 {
		w.fail(textOf(s.first))
		return
	}
	w.int(int64(s.existed))
}

func planType(p *planner, args [][]byte) reply {
	p.head(args[1])
	return replyType
}

var replyType = onSuccess(func(w *writer, responses []*kvpb.Response) {
	if !responses[0].GetGet().GetFound() {
		w.simple("none")
		return
	}
	w.simple(collection.Type(responses[0].GetGet().Type).String())
})
