package execute

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// startAtomic sends the requests as one Txn, whose answers become their responses.
func (e *Executor) startAtomic(c *Client, requests []Request) {
	txn := &kvpb.TxnRequest{NonAtomic: true, ThenOps: make([]*kvpb.TxnOp, 0, len(requests))}
	for _, r := range requests {
		if r.Known == nil {
			txn.ThenOps = append(txn.ThenOps, write.ToTxn(r.Request))
		}
	}
	if len(txn.ThenOps) < 2 { // the keys are equal or invalid
		e.startPerKey(c, requests)
		return
	}
	x := e.newExecution(c, Request{Request: &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}})
	x.atomic = requests
	if len(txn.ThenOps) > optimistic.MaxKeys { // as much work as the commit of a wide job (X30)
		x.deadline = time.Now().Add(optimistic.WideTimes * e.config.Store.Timeout())
	}
	// A shard keeps only a small outcome for retries (T4), and the results of puts are known.
	x.quiet = len(txn.ThenOps) > command.MaxBatch && requests[0].Request.GetPut() != nil
	x.start(false)
}

// respondToEach gives each request its answer from the response to the Txn, or all of them its error.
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

// noteNotAtomic records why a command runs per key after all. If the level is too low, the commands that
// follow do so from the start.
func (e *Executor) noteNotAtomic(why transact.Refusal) {
	if why == transact.TooLarge {
		e.Oversized.Add(1)
		return
	}
	e.config.Runner.Confine()
}

// startPerKey sends the requests separately. It blocks only if there are more than maxInFlight.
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
