package dispatch

import (
	"context"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/retry"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/request"
)

// A run executes one transaction's state machine from package transact. It sends the requests (steps) that the
// machine asks for, and sets timers for the machine's pauses. It has no goroutine of its own.
//
// Responses arrive on different goroutines, sometimes even before the sending call has returned. The first goroutine
// that delivers a response or a timer event runs the machine until no work is left. Meanwhile, other goroutines only
// record their events. The work is thus done in order, without recursion, and without holding the lock.
type run struct {
	dispatcher *Dispatcher
	ctx        context.Context // the context of the client's request
	txn        *transaction    // the client's transaction; nil if the run completes an abandoned transaction
	done       func()          // called when the state machine has finished; may be nil

	mu      sync.Mutex
	machine transact.Machine
	driving bool
	pending bool // an event has occurred since the state machine was last asked for work
	ended   bool
	// inFlight counts the steps that the state machine has asked to send and that have not ended yet.
	inFlight int

	// These fields need no lock. Only the goroutine that has set r.driving uses them.
	group  groupID // the group of transactions with which this one sends its steps, or zero
	wakeAt time.Time
	timer  *time.Timer // fires at wakeAt; nil before the first pause
	// cleaningUp is true if the client has its result, but the transaction still has work, such as releasing locks.
	// That work counts as one request towards the router's limit on requests in flight.
	cleaningUp bool
}

func (d *Dispatcher) startRun(r *run) {
	r.dispatcher = d
	d.background.active.Add(1)
	r.wake()
}

func (r *run) wake() {
	r.mu.Lock()
	r.drive()
}

// drive advances a transaction's state machine after a response has arrived or a timer has fired. If another
// goroutine is already advancing it, that goroutine does the work instead. The caller must hold the lock, and drive
// releases it.
func (r *run) drive() {
	defer r.mu.Unlock()
	r.pending = true
	if r.driving {
		return
	}
	r.driving = true
	for r.pending && !r.ended {
		r.pending = false
		work := r.next()
		r.inFlight += len(work.Steps)
		idle := r.inFlight == 0
		r.mu.Unlock()
		r.do(&work)
		if idle {
			r.leaveGroup()
		}
		r.mu.Lock()
	}
	r.driving = false
}

// next asks the state machine for its next work. If the client has gone or the router stops, it first cancels the
// transaction. The caller must hold the lock.
func (r *run) next() transact.Work {
	if r.txn != nil && !r.txn.answered && (r.ctx.Err() != nil || r.dispatcher.closed.Load()) {
		r.txn.machine.Cancel()
	}
	work := r.machine.Next(time.Now(), r.dispatcher.cache.Table())
	r.ended = work.Done
	x := r.txn
	if x == nil || x.answered {
		return work
	}
	x.answered = work.Result != nil
	if x.answered {
		return work
	}
	if work.Dropped {
		x.releaseValues()
	}
	if !work.WakeAt.IsZero() && !x.beginPause() {
		work.WakeAt = time.Time{}
		r.pending = true
	}
	return work
}

func (r *run) do(work *transact.Work) {
	d := r.dispatcher
	for _, lock := range work.Resolve {
		d.resolve(lock)
	}
	// Send the transaction's requests before giving the client its result. They may include TxnFinish, which releases
	// the locks. The client's next request is then queued behind TxnFinish, so that it does not run into those locks.
	r.startSteps(work.Steps)
	for _, wake := range work.Wake {
		wake()
	}
	if work.Result != nil {
		r.cleaningUp = !work.Done
		if r.cleaningUp {
			d.admission.force(r.txn.flight.memory)
		}
		r.txn.finish(work.Result)
	}
	if work.Forget != nil {
		d.forget(work.Forget)
	}
	if !work.WakeAt.IsZero() && !work.WakeAt.Equal(r.wakeAt) {
		r.wakeAt = work.WakeAt
		r.stopTimer()
		r.timer = time.AfterFunc(time.Until(work.WakeAt), r.wake)
	}
	if work.Done {
		r.end()
	}
}

// startSteps queues steps for sending. Steps that a store must sync to disk are sent together with those of other
// transactions (X24).
func (r *run) startSteps(steps []*transact.Step) {
	d, grouped, awaited := r.dispatcher, false, false
	for _, s := range steps {
		step := d.newStep(r.ctx, s, r.endStep)
		if r.txn != nil {
			r.txn.shareWindow(step)
			step.tenant = r.txn.flight.tenant
			step.freezeID, step.userSum = r.txn.options.FreezeID, r.txn.flight.userSum
		}
		if request.NeedsSync(s.Request) {
			step.call.Delay = d.groups.maxDelay
			grouped = true
			awaited = awaited || !s.Request.GetTxnFinish().GetBackground()
		}
		step.attempt()
	}
	switch {
	case awaited:
		r.group = d.groups.join(r.group)
	case grouped:
		d.groups.joinAndLeave(r.group)
		r.group = 0
	}
}

func (r *run) leaveGroup() {
	if r.group != 0 {
		r.dispatcher.groups.leave(r.group)
		r.group = 0
	}
}

func (r *run) stopTimer() {
	if r.timer != nil {
		r.timer.Stop()
	}
}

func (r *run) end() {
	r.stopTimer()
	if r.cleaningUp {
		r.dispatcher.admission.release(r.txn.flight.memory)
	}
	if r.done != nil {
		r.done()
	}
	r.dispatcher.background.active.Add(-1)
}

// endStep passes the result of a transaction step to the state machine. The response is nil if the step's shard has
// been replaced, as by a split.
func (r *run) endStep(f *flight, response *kvpb.Response) {
	r.dispatcher.syncClock(response)
	r.mu.Lock()
	r.inFlight--
	if response == nil {
		r.machine.Moved(f.step, f.attempts.Doubt)
	} else {
		f.step.FirstTry = f.attempts.Doubt == nil
		r.machine.Answered(f.step, response)
	}
	if r.txn != nil {
		r.txn.noteStep(f, response)
	}
	r.drive()
}

// syncClock checks whether a store has rejected the timestamp of a transaction's request. If so, the router bases its
// future timestamps on that store's clock. Ordinary writes do not need syncClock, because their retry code makes the
// same adjustment.
func (d *Dispatcher) syncClock(r *kvpb.Response) {
	if failure := r.GetError(); failure != nil && retry.Mistimed(failure) && failure.NowMs > 0 {
		d.session.SyncClock(failure.NowMs)
	}
	if decision := r.GetTxnDecide(); decision.GetSessionExpired() && decision.NowMs > 0 {
		d.session.SyncClock(decision.NowMs)
	}
}

// newStep prepares the request for a transaction step. The caller sends it with flight.attempt, which does not block.
// The request has the router's own permissions. A step that releases locks continues even if the client has gone.
func (d *Dispatcher) newStep(ctx context.Context, s *transact.Step, end func(*flight, *kvpb.Response)) *flight {
	f := &flight{dispatcher: d, ctx: ctx, req: s.Request, deadline: s.Deadline, step: s, began: time.Now()}
	f.respond = func(r *kvpb.Response) { end(f, r) }
	f.beginTrace()
	f.urgent = request.Resolves(s.Request)
	if f.urgent {
		f.ctx = context.Background()
	}
	if s.Pin.Shard != 0 {
		f.pin = &s.Pin
	}
	f.attempts.HoldsLocks, f.attempts.FailFast = s.NoWait, s.FailFast
	f.begin()
	return f
}
