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

// An EXEC normally becomes a job if one of its commands could exceed a limit (X31). But a job commits only the last
// value of a string, so an APPEND in a job causes the keyspace event of a SET. If only APPEND could exceed a limit,
// the router therefore tries to send the EXEC as a Txn. The router checks the lengths of the strings first, and the
// Txn compares their versions as if they were watched.

// tryAppends tries to run an EXEC with APPEND commands as a Txn. It returns true if it has done so and written the
// reply. Otherwise it has had no effect.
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

// appends returns the key of each APPEND, and the bytes that all writes may add. It returns no keys if another
// command may exceed a limit, or if the user lacks the permission to compare one of the keys.
func (x *execution) appends(c *conn) (keys [][]byte, addedBytes int) {
	for _, s := range x.Steps {
		if s.OverLimit != "" {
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

// compareIfShort reads the keys, which include their database prefix. It returns a version comparison for each key
// whose value has at most maxBytes.
func (c *conn) compareIfShort(keys [][]byte, maxBytes int) (compares []*kvpb.Compare) {
	c.executeBatch() // Run the earlier commands first. A request that is shared with earlier writes may return no versions.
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
