package dispatch

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/request"
)

// transaction connects a client's request to the state machine of package transact that runs it.
//
// The request as a whole is a flight that sends nothing itself. Through that flight, the transaction is checked for
// permissions once (X21), takes one admission slot and one sequence number, and appears once in the metrics and the
// slow log. Each step of the state machine is a further flight that skips all of this.
type transaction struct {
	options transact.Options
	flight  *flight
	machine *transact.Txn
	result  transact.Result
	// heldBytes is the size of the values that the steps of the transaction's current phase have returned. These
	// bytes count towards the admission limit.
	heldBytes int
	// leaveWindow frees the transaction's reservation in the window of large writes. It is nil if there is no
	// reservation.
	leaveWindow func()
	answered    bool
}

// StartTxn is like Start, for a Txn or an atomic batch over any keys, with options. The request must be within
// the size limits of transactions over shards (X16).
func (d *Dispatcher) StartTxn(ctx context.Context, req *kvpb.Request, o transact.Options, deadline time.Time, respond func(transact.Result)) {
	if req.GetBatchWrite() != nil && !hasOneHash(req) {
		d.metrics.multiHashBatches.Inc()
	}
	x := &transaction{options: o}
	x.flight = &flight{dispatcher: d, ctx: ctx, req: req, deadline: deadline, txn: x, costlyFor: o.CostlyFor, respond: func(r *kvpb.Response) {
		x.result.Response = r
		respond(x.result)
	}}
	d.launch(x.flight)
}

// startAtomic starts a Txn or an atomic batch. A Txn whose keys all have one hash needs no coordinator, because no
// split can put those keys in different shards.
func (d *Dispatcher) startAtomic(ctx context.Context, req *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
	if req.GetTxn() != nil && hasOneHash(req) {
		d.launch(&flight{dispatcher: d, ctx: ctx, req: req, deadline: deadline, respond: respond})
		return
	}
	d.StartTxn(ctx, req, transact.Options{}, deadline, func(r transact.Result) { respond(r.Response) })
}

func hasOneHash(req *kvpb.Request) bool {
	hashes := transact.Hashes(req)
	return hashes.First == hashes.Last
}

// begin starts the transaction's state machine. It is called where another request would send its first attempt.
func (x *transaction) begin() {
	f := x.flight
	x.machine = f.dispatcher.coordinator.Begin(transact.Call{
		Request:    &kvpb.Request{Call: f.req.Call, Session: f.session()},
		Deadline:   f.deadline,
		OwnSession: f.routerWrite != nil,
		Options:    x.options,
	})
	f.dispatcher.startRun(&run{ctx: f.ctx, machine: x.machine, txn: x})
}

// noteStep charges the cost of a finished step, and the values that the step has returned. It also records the step's
// route and times, so that the slow log shows the last step before the result. The caller holds run.mu.
func (x *transaction) noteStep(step *flight, r *kvpb.Response) {
	f := x.flight
	if x.answered {
		step.cost.charge(f.caller)
		return
	}
	f.cost.work += step.cost.work
	f.cost.createdBytes += step.cost.createdBytes
	f.attempts.Count = max(f.attempts.Count, step.attempts.Count)
	f.attempts.Route, f.attempts.Store = step.attempts.Route, step.attempts.Store
	f.roundTrip, f.took = step.roundTrip, step.took
	if r.GetFetch() == nil && r.GetTxnPrepare() == nil {
		return
	}
	if n := request.ValueBytes(r); n > 0 {
		f.dispatcher.admission.bytes.ForceAcquire(n)
		x.heldBytes += n
	}
}

func (x *transaction) releaseValues() {
	x.flight.dispatcher.admission.bytes.Release(x.heldBytes)
	x.heldBytes = 0
}

// beginPause tells admission that the transaction is now a waiting request, as any other flight does at its first
// backoff. It returns false if the transaction has to give up. The caller holds the run's lock.
func (x *transaction) beginPause() bool {
	f := x.flight
	if f.waiting {
		return true
	}
	if d := f.dispatcher.admission.beginWait(f.ctx, x.machine.InDoubt()); d != nil {
		x.machine.GiveUp(d)
		return false
	}
	f.waiting = true
	return true
}

// shareWindow lets a step free the transaction's reservation in the window of large writes if the step's shard is
// unavailable. holdRoom does the same for a single flight.
func (x *transaction) shareWindow(step *flight) {
	if x.leaveWindow == nil {
		return
	}
	step.releaseMemory = func() {
		if step.attempts.LastErr != nil && step.attempts.LastErr.Reason != kvpb.Reason_REASON_BUSY {
			x.leaveWindow()
		}
	}
}

// finish gives the client its result.
func (x *transaction) finish(result *transact.Result) {
	f := x.flight
	x.result = *result
	f.attempts.Count = max(f.attempts.Count, result.Attempts)
	x.releaseValues()
	f.dispatcher.metrics.txns.record(result, f.attempts.Writes())
	f.finish(result.Response)
}
