package execute

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/write"
)

// startSharedRead uses the coordinator, because Start would send a Txn of one hash through the log.
func (e *Executor) startSharedRead(c *Client, r Request) {
	e.config.Store.StartTxn(c.Context, r.Request, transact.Options{}, func(result transact.Result) { r.Respond(result.Response) })
}

// NthRead returns the response to one op of a Command.SharedRead, given the response to all.
//
// If their replies did not fit into one, or the shard's level is too low, it runs the op alone and
// waits for it. Call it in the order of the ops, when each reply is due. Only one is then in memory.
func (e *Executor) NthRead(c *Client, ops *kvpb.TxnRequest, all *kvpb.Response, n int) (response *kvpb.Response, ranAlone bool) {
	if all.GetError() == nil {
		return write.FromTxn(all.GetTxn().Answers[n]), false
	}
	if sharedRead.after(transact.Result{Response: all}) != perKey {
		return all, false
	}
	responses := make(chan *kvpb.Response, 1)
	alone := &kvpb.Request{Call: &kvpb.Request_Get{Get: ops.ThenOps[n].GetGet()}}
	e.config.Store.Start(c.Context, alone, func(r *kvpb.Response) { responses <- r })
	return <-responses, true
}
