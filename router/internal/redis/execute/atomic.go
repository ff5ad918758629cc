package execute

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// startAtomic sends the requests of a command such as MSET as one Txn. Each request gets its part of the Txn's
// response.
//
// The Txn has the flag NonAtomic, but still runs as one indivisible step. The flag only turns off rollback: if one
// write does not apply, the others still do.
func (e *Executor) startAtomic(c *Client, requests []Request) {
	txn := &kvpb.TxnRequest{NonAtomic: true, ThenOps: make([]*kvpb.TxnOp, 0, len(requests))}
	for _, r := range requests {
		if r.Known == nil {
			txn.ThenOps = append(txn.ThenOps, write.ToTxn(r.Request))
		}
	}
	// If at most one request needs a store, no transaction is needed. That happens if the command's other keys were
	// duplicates or invalid.
	if len(txn.ThenOps) < 2 {
		e.startOnly(c, requests)
		return
	}
	x := e.newExecution(c, Request{Request: &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}})
	x.atomic, x.anyKeys = requests, true
	// For a large MSET, ask the shard to leave the per-key answers out of the Txn's result. They would make the
	// result too large for the shard to save for retries (T4). They are not needed, because a successful Txn has
	// applied every put.
	x.quiet = len(txn.ThenOps) > command.MaxBatch && requests[0].Request.GetPut() != nil
	x.start(false)
}

// respondToEach splits the response to a Txn among the requests from which the Txn was built. If the Txn has failed,
// every request gets the error. "quiet" means that all requests are puts, and that the Txn was told to return no
// per-key answers.
func respondToEach(requests []Request, response *kvpb.Response, quiet bool) {
	answers := response.GetTxn().GetAnswers()
	if quiet && response.GetError() == nil {
		response = (&write.Result{Op: command.Put, Applied: true}).Response()
	}
	for _, r := range requests {
		switch {
		case quiet, response.GetError() != nil:
			r.Respond(response)
		case r.Known != nil:
			r.Respond(r.Known)
		default:
			r.Respond(write.FromTxn(answers[0]))
			answers = answers[1:]
		}
	}
}

// startOnly starts a command of which at most one request needs a store.
func (e *Executor) startOnly(c *Client, requests []Request) {
	for _, r := range requests {
		e.Start(c, Command{Request: r})
	}
}

// startSharedRead sends the reads of several commands as one read-only Txn. It always uses Store.StartTxn.
// Store.Start would work for keys with one partition hash, but would write a Raft log entry even for a read-only Txn.
func (e *Executor) startSharedRead(c *Client, r Request) {
	e.config.Store.StartTxn(c.Context, r.Request, transact.Options{}, func(result transact.Result) { r.Respond(result.Response) })
}
