package resp

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/write"
)

// This file lets an APPEND inside MULTI cause the right keyspace event.
//
// An APPEND could make a string exceed the maximum value size. An EXEC with such a risk normally runs as a job (X31).
// But a job commits only the final value of a string, so subscribers would see the event "set" instead of "append".
//
// So the router tries to send the EXEC as one Txn request, provided that no other command could exceed a limit. It
// first checks that the strings are short enough. The Txn then applies only if those strings have not changed since.

// tryAppends tries to run an EXEC with APPEND commands as one Txn request. Running it as a job would cause the
// keyspace event "set" instead of "append". tryAppends returns true if it has written the EXEC's reply. If it returns
// false, it has had no effect.
func (x *execution) tryAppends(c *conn) (done bool) {
	keys, addedBytes := x.appends(c)
	if len(keys) == 0 {
		return false
	}
	form := c.server.executor.FormOfExec(execute.Exec{Keys: slices.Concat(x.Keys, keys), Watches: true})
	if form == execute.Function {
		return false
	}
	unchanged := c.compareIfShort(keys, maxAppendedBytes-addedBytes)
	if len(unchanged) < len(keys) {
		return false
	}
	guarded := *x
	guarded.Watched = slices.Concat(x.Watched, unchanged)
	p := guarded.asTxns(c, form == execute.TxnOverAnyKeys)
	reply := p.reply
	p.reply = func(w *wire.Writer, results []*kvpb.Response) {
		done = results[0].GetError() != nil || results[0].GetTxn().GetSucceeded()
		if done {
			reply(w, results)
		}
	}
	c.addPlan(p, 0)
	c.executeBatch()
	return done
}

// appends returns the keys of the EXEC's APPEND commands. It also estimates how many bytes the whole EXEC adds. With
// these results, the caller checks whether a string could grow too large. If not, the EXEC need not run as a job.
//
// The method returns no keys in two cases:
//   - A command other than APPEND could exceed a size limit, so a job is needed anyway.
//   - The user lacks the right to read one of the keys, so the caller must not look up its length.
func (x *execution) appends(c *conn) (keys [][]byte, addedBytes int) {
	for _, s := range x.Steps {
		if s.OverLimit != nil {
			return nil, 0
		}
		for _, req := range s.Requests {
			if req.MayExceed && (req.Ops || !c.caller.MayRead(req.Key)) {
				return nil, 0
			}
			if req.MayExceed {
				keys = append(keys, req.Key)
			}
			w := write.Of(req.Request)
			addedBytes += w.Offset() + len(w.Value)
		}
	}
	return keys, addedBytes
}

// compareIfShort reads the length and version of each key. For each key whose value has at most maxBytes, it returns
// a Txn condition that holds while the key is unchanged. The keys include their database prefix.
func (c *conn) compareIfShort(keys [][]byte, maxBytes int) (compares []*kvpb.Compare) {
	// Run the earlier commands first. The reads below could otherwise share one request with earlier writes. The
	// response to a shared request might lack the keys' versions.
	c.executeBatch()
	for _, key := range keys {
		head := &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key, OmitValue: true}}}
		collect := func(_ *wire.Writer, responses []*kvpb.Response) {
			if got := responses[0].GetGet(); got != nil && int(got.Length) <= maxBytes {
				compares = append(compares, optimistic.Unchanged(key, got))
			}
		}
		c.addPlan(commandPlan{requests: []commands.KeyRequest{{Request: head, Key: key}}, reply: collect}, 0)
	}
	c.executeBatch()
	return compares
}
