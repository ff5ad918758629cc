package dispatch

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
	"github.com/miruvor/miruvor/shard/write/layout"
)

// transaction connects a client's request to the state machine (transact.Txn) that executes it.
//
// The field "flight" represents the client's request, and is never sent to a store. The state machine sends its own
// requests, called steps. The following happen once for the client's request, and not for each step:
//   - checking permissions (X21) and the router's limits
//   - assigning the sequence number that identifies retries
//   - updating the metrics and the slow log
type transaction struct {
	options transact.Options
	flight  *flight
	machine *transact.Txn
	result  transact.Result
	// heldBytes is the size of the values that stores have returned in the transaction's current phase. These bytes
	// count towards the router's limit on bytes in flight.
	heldBytes int
	// leaveWindow stops counting the transaction towards the limit on large writes in flight. It is nil if the
	// transaction was never counted.
	leaveWindow func()
	answered    bool
	fanOut      layout.FanOut
	// shared is set if the transaction runs those of several clients. "alone" keeps it out of any further lane.
	shared *sharedTxn
	alone  bool
}

// StartTxn starts a Txn or an atomic batch with the given options, and passes the result to the callback. The keys
// may lie in any shards. The request must be within the size limits of cross-shard transactions (X16).
func (d *Dispatcher) StartTxn(ctx context.Context, req *kvpb.Request, o transact.Options, deadline time.Time, respond func(transact.Result)) {
	if req.GetBatchWrite() != nil && !hasOneHash(req) {
		d.metrics.multiHashBatches.Inc()
	}
	x := &transaction{options: o, fanOut: layout.FanOutOf(req.GetTxn(), d.countShards())}
	d.countRanges(req.GetTxn())
	x.flight = &flight{dispatcher: d, ctx: ctx, req: req, deadline: deadline, txn: x, userSum: work.UserSum(o.User), respond: func(r *kvpb.Response) {
		x.result.Response = r
		respond(x.result)
	}}
	d.launch(x.flight)
}

func (d *Dispatcher) countRanges(txn *kvpb.TxnRequest) {
	for r := range write.Ranges(txn) {
		if write.HashesOf(r) == partition.Whole {
			d.metrics.txns.rangesOfAllShards.Inc()
		} else {
			d.metrics.txns.rangesOfOneShard.Inc()
		}
	}
}

// countShards returns zero until the router has its routes.
func (d *Dispatcher) countShards() int {
	if table := d.cache.Table(); table != nil {
		return len(table.Routes())
	}
	return 0
}

func (d *Dispatcher) shardOf(key []byte) ident.ShardID { return d.cache.Table().Find(key).Shard }

// fanOutBytes is what the copies of the ranges take of the budget for requests. They share their memory in the router,
// so the charge mainly bounds what stores hold. It is at most half of the budget, or a small router would admit the
// transaction only while it is idle.
func (x *transaction) fanOutBytes() int {
	return min(x.fanOut.Bytes, int(x.flight.dispatcher.admission.bytes.Max/2))
}

// startAtomic starts a Txn or an atomic batch. A small Txn whose keys all have one hash is sent as a single request,
// because those keys lie in one shard even after a split.
func (d *Dispatcher) startAtomic(ctx context.Context, req *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
	txn := req.GetTxn()
	switch tooLarge := layout.FanOutOf(txn, d.countShards()).Check(); {
	case tooLarge != nil:
		respond(kvpb.ErrorResponse(tooLarge))
	case txn == nil, !hasOneHash(req), write.NeedsLargeTxn(txn):
		d.StartTxn(ctx, req, transact.Options{}, deadline, func(r transact.Result) { respond(r.Response) })
	case txn.Quiet:
		silence := func(r *kvpb.Response) { respond(write.FromOneShard(txn, r)) }
		d.launch(&flight{dispatcher: d, ctx: ctx, req: write.WithoutQuiet(req), deadline: deadline, respond: silence})
	default:
		d.launch(&flight{dispatcher: d, ctx: ctx, req: req, deadline: deadline, respond: respond})
	}
}

func hasOneHash(req *kvpb.Request) bool {
	hashes := transact.Hashes(req)
	return hashes.First == hashes.Last
}

// begin starts the state machine that executes the transaction.
func (x *transaction) begin() {
	if x.share() {
		return
	}
	f := x.flight
	r := &run{ctx: f.ctx, txn: x}
	x.machine = f.dispatcher.coordinator.Begin(transact.Call{
		Request:    &kvpb.Request{Call: f.req.Call, Session: f.session()},
		Deadline:   f.deadline,
		OwnSession: f.routerWrite != nil,
		Wake:       r.wake,
		Options:    x.options,
	})
	r.machine = x.machine
	f.dispatcher.startRun(r)
}

// noteStep accounts for a finished step. It adds the step's cost to the transaction, and counts the returned values
// towards the router's limit on bytes in flight. It copies the step's route and times to the transaction, for the slow
// log. The caller holds run.mu.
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
	f.noteWaitsOf(step)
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

// beginPause is called before a transaction backs off. It counts the transaction towards the router's limit on
// waiting requests. If that limit is reached, it makes the transaction give up, and returns false. The caller holds
// run.mu.
func (x *transaction) beginPause() bool {
	if x.giveUpSharing() {
		return false
	}
	f := x.flight
	if f.waiting {
		return true
	}
	if d := f.joinWaiting(x.machine.InDoubt()); d != nil {
		x.machine.GiveUp(d)
		return false
	}
	f.waiting = true
	return true
}

// A window limits the bytes of large writes in flight. shareWindow makes the transaction leave that window if the
// given request ("step") finds its shard unavailable. Otherwise the stuck transaction would block other large writes.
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

func (x *transaction) finish(result *transact.Result) {
	f := x.flight
	x.result = *result
	f.attempts.Count = max(f.attempts.Count, result.Attempts)
	x.releaseValues()
	if x.shared != nil {
		x.shared.finish(f, *result)
		return
	}
	if x.fanOut.Ranges > 0 && result.Shards > 1 { // The call has paid for one shard.
		f.caller.ChargeMore(x.fanOut.Ranges*(result.Shards-1), 0)
	}
	f.dispatcher.metrics.txns.record(result, f.attempts.Writes())
	f.finish(result.Response)
}
