package execute

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// startAtomic sends the requests of a command such as MSET as one Txn. Each request gets its part of the Txn's
// response.
func (e *Executor) startAtomic(c *Client, requests []Request) {
	txn := &kvpb.TxnRequest{NonAtomic: true, ThenOps: make([]*kvpb.TxnOp, 0, len(requests))}
	for _, r := range requests {
		if r.Known == nil {
			txn.ThenOps = append(txn.ThenOps, write.ToTxn(r.Request))
		}
	}
	// At most one key remains after dropping duplicates and invalid keys, so no transaction is needed.
	if len(txn.ThenOps) < 2 {
		e.startPerKey(c, requests)
		return
	}
	x := e.newExecution(c, Request{Request: &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}})
	x.atomic = requests
	// A Txn with this many keys gets the same longer timeout as a job with this many keys (X30).
	if len(txn.ThenOps) > optimistic.MaxKeys {
		x.deadline = time.Now().Add(optimistic.WideTimes * e.config.Store.Timeout())
	}
	// A shard stores a Txn's result to answer retries, but only if the result is small (T4). A large MSET therefore
	// asks for no per-key answers. It needs none, because all its puts apply if the Txn succeeds.
	x.quiet = len(txn.ThenOps) > command.MaxBatch && requests[0].Request.GetPut() != nil
	x.start(false)
}

// respondToEach gives each request its answer from the response to the Txn that combined them. If the Txn has failed,
// every request gets the error. The argument quiet says that the Txn consists of puts and has returned no answers.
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

// noteNotAtomic records why a command that was meant to be atomic runs per key. A command that was too large is only
// counted. Any other refusal means that the cluster's feature level allows no transactions over shards. The runner
// remembers that for a while, so that the next commands run per key without trying a transaction first.
func (e *Executor) noteNotAtomic(why transact.Refusal) {
	if why == transact.TooLarge {
		e.Oversized.Add(1)
		return
	}
	e.config.Runner.Confine()
}

// startPerKey sends each request by itself. It blocks only if there are more than maxInFlight requests.
func (e *Executor) startPerKey(c *Client, requests []Request) {
	inFlight := make(chan struct{}, maxInFlight)
	for _, r := range requests {
		if r.Known != nil {
			r.Respond(r.Known)
			continue
		}
		inFlight <- struct{}{}
		e.config.Store.Start(c.Context, r.Request, func(response *kvpb.Response) {
			<-inFlight
			r.Respond(response)
		})
	}
}

// startSharedRead sends a read-only Txn that joins the reads of several commands. It uses StartTxn even for one hash,
// because Start would send the Txn through the Raft log.
func (e *Executor) startSharedRead(c *Client, r Request) {
	e.config.Store.StartTxn(c.Context, r.Request, transact.Options{}, func(result transact.Result) { r.Respond(result.Response) })
}

// NthRead returns the response to the op with index n of a Command.SharedRead, given that command's Txn and the
// response to the whole Txn.
//
// If the replies did not fit into one response, or the shard's feature level is too low, NthRead runs the op alone
// and waits for it. Call it in the order of the ops, when each reply is due, so that only one such reply is in memory
// at a time.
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
