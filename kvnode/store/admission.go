package store

import (
	"math"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/process/spare"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/request"
)

// workerAdmission decides when the writes to a worker's leaders enter their logs (R52a, R99).
//
// Nothing overtakes an entry of the same log, and all shards of a worker share its applier. So, as in CockroachDB's admission
// control, the queue must form before the log, where it can still be reordered. Each write belongs to a [flow], and waits
// there until four conditions hold:
//
//  1. The flow fits its namespace's window of running work. The window is small while the worker is contended, which
//     means that several tenants use it. Equal windows give equal shares, because the log serves them in order.
//  2. An open-ended flow runs one write at a time until it has shown that its writes are cheap.
//  3. A majority keeps up with the flow's earlier writes.
//  4. A heavy write has its [turn], if it could delay others.
//
// Invariants:
//
//   - A waiting write has had no effect and has no large reservation, so it can always be refused.
//   - Renewals and the steps that end a transaction never wait (X8).
//   - Each admission of a write ends once: in [workerAdmission.noteApplied], or in a [writeRefused] event.
//   - Routers keep the order of pipelines themselves (X28), so flows may overtake each other.
//   - Admission affects no outcome, so a new leader begins without flows.
type workerAdmission struct {
	feature
	flows flows
	// blocked holds the flows with waiting writes, and turns those that lack only their turn.
	blocked []*flow
	turns   work.Queue[*flow]
	// lastTurn is the tenant that has had the latest turn.
	lastTurn work.Tenant
	resumed  []*Request // kept for its memory

	// latest is the tenant of the latest request.
	latest    work.Tenant
	hasLatest bool
	// Until these ticks the worker counts as contended, and as serving requests that are not heavy.
	contendedUntil, lightUntil uint64
}

// replicaAdmission is a replica's state for the [workerAdmission].
type replicaAdmission struct {
	latest       *flow // saves most writes a lookup
	waitingBytes int64 // of all its flows
	debtors      int   // the flows with bills
	turn         turn
	// applied sums the work of the commands that this replica has proposed and applied.
	applied   work.Units
	heldSteps []heldStep // oldest first
	// quickestMs is one more than the least time from admission to applying, or zero before the first sample.
	quickestMs uint64
	// sampleTick is when a follower next looks at the tenant of an entry.
	sampleTick uint64
}

// needsTicks reports whether the leader must stay awake, because the answers to its heartbeats settle bills.
func (a *replicaAdmission) needsTicks() bool {
	return a.debtors > 0 || a.waitingBytes > 0 || len(a.heldSteps) > 0
}

// ticket is a write's state in the [workerAdmission]. With its proposal it fills an allocation of 512 bytes.
type ticket struct {
	// The worker sets these before it proposes the write.
	flow           *flow // nil until the write is admitted
	size, expected work.Units
	sinceMs        uint64     // when the write began to wait, and later when it was admitted
	appliedBefore  work.Units // replicaAdmission.applied when the write was admitted
	// behind is another tenant's heavy write that was running in the shard at that time.
	behind   *Request
	tookTurn bool

	ended bool // only the worker reads it
}

func (r *Request) appliedWork() work.Units {
	return max(r.ticket.size, work.Request+r.proposal.Cost.Work)
}

func (r *Request) isAdmitted() bool { return r.ticket != nil && r.ticket.flow != nil }

// parks returns true if it has made a valid request wait, or has refused it. A write that has waited passes through
// worker.handleRequests again.
func (a *workerAdmission) parks(h *replicaHandle, r *Request, nowMs uint64) bool {
	if r.isRead() {
		a.noteRead(r)
		return false
	}
	if r.isAdmitted() || !h.raft.Leads() || request.Resolves(r.Call) {
		return false
	}
	if r.hasTenant {
		a.noteTenant(r.tenant)
	}
	if r.renewsLease() {
		a.lightUntil = a.worker.ticks + lightTicks
		return false
	}
	class, size := classify(&r.proposal.Command)
	f := a.flows.of(flowID{h, r.tenant, class})
	r.ticket.size = size
	return a.parksIn(f, r, nowMs)
}

// parksAgain is like parks for a write whose wait for a lock has ended. It returns to workerLocks.proposeAgain. A write
// with much memory reserved does not wait, because those ahead of it may need that memory.
func (a *workerAdmission) parksAgain(r *Request) bool {
	if !r.isAdmitted() || r.ticket.flow.closed || r.reservation.large > 0 || r.proposal.Command.Kind == command.TxnPiece {
		return false
	}
	t, f := r.ticket, r.ticket.flow
	t.flow, t.behind, t.tookTurn, t.ended = nil, nil, false, false
	return a.parksIn(f, r, a.store.config.Raft.Elapsed())
}

func (a *workerAdmission) parksIn(f *flow, r *Request, nowMs uint64) bool {
	f.usedTick, r.ticket.sinceMs = a.worker.ticks, nowMs
	if !f.isHeavy(r) {
		a.lightUntil = a.worker.ticks + lightTicks
	}
	if len(f.waiting) == 0 && !a.needsTurn(f, r) && a.hasRoom(f) {
		a.start(f, r, nowMs)
		return false
	}
	// Heavy writes leave a part of the shard's limit to the same tenant's other requests.
	if f.isHeavy(r) && f.waitingBytes > 0 && f.waitingBytes+r.bytes > a.store.config.MaxShardBytes/heavyShare {
		r.refuseParked(a.refusal(f))
		return true
	}
	f.waiting = append(f.waiting, r)
	f.addWaitingBytes(r.bytes)
	if !f.listed {
		f.listed = true
		a.blocked = append(a.blocked, f)
	}
	a.worker.touch(f.replica)
	return true
}

func (a *workerAdmission) noteRead(r *Request) {
	if !r.hasTenant {
		return
	}
	a.lightUntil = a.worker.ticks + lightTicks
	if r.tenant.User == 0 { // Routers share some reads among their users.
		a.noteNamespace(r.tenant.Namespace)
	} else {
		a.noteTenant(r.tenant)
	}
}

// hasRoom checks all conditions but the turn.
func (a *workerAdmission) hasRoom(f *flow) bool {
	window, width := loneWindow(), f.width
	if a.isContended() {
		window, width = sharedWindow(), min(width, maxSharedWidth)
	}
	// Entries in transit to distant followers do not occupy the applier, so the window grows with the round trip.
	window += work.Units(min(max(f.replica.admission.quickestMs, 1)-1, maxRoundTripMs)) * work.Millisecond
	return f.fits(window) && (!f.class.openEnded || f.running < width) && !a.outrunsMajority(f)
}

// outrunsMajority allows a short time rather than much work, because a follower with a cold cache can need many times as long for
// the same work. The credit lifts that limit while followers keep up.
func (a *workerAdmission) outrunsMajority(f *flow) bool {
	if f.owed < sharedWindow() {
		return false
	}
	f.settleBills(appliedByMajority(f.replica), a.worker.ticks)
	if a.othersAwaitMajority(f.replica) {
		return f.owed >= sharedWindow()
	}
	overdue, limit := f.owed, sharedWindow()+f.credit
	for _, b := range slices.Backward(f.bills) {
		if overdue < limit || a.worker.ticks >= b.tick+graceTicks {
			break
		}
		overdue -= b.work
	}
	return overdue >= limit
}

// othersAwaitMajority reports whether other tenants' responses wait for what the followers have yet to apply.
func (a *workerAdmission) othersAwaitMajority(h *replicaHandle) bool {
	return a.isContended() && a.store.awaitsMajority(h)
}

func appliedByMajority(h *replicaHandle) uint64 {
	if h.raft.Fitness().NeedsFrozenVoter() { // It applies nothing until it is rebuilt (R73).
		return math.MaxUint64
	}
	return h.raft.SyncLag().AppliedByMajority()
}

func (a *workerAdmission) start(f *flow, r *Request, nowMs uint64) {
	t := r.ticket
	t.flow, t.expected, t.sinceMs = f, f.expect(r), nowMs
	t.appliedBefore = f.replica.admission.applied
	f.addRunning(1, t.expected)
	if ahead := f.replica.admission.turn.write; ahead != nil && ahead.tenant != r.tenant && !r.ticket.tookTurn {
		t.behind = ahead
	}
}

// review admits the waiting writes whose conditions hold. The worker calls it in each turn of its loop.
func (a *workerAdmission) review() {
	if len(a.blocked) == 0 {
		return
	}
	nowMs := a.store.config.Raft.Elapsed()
	for _, f := range a.blocked {
		if d := f.replica.raft.CheckLeading(); d != nil {
			a.refuseWaiting(f, d)
		}
		for len(f.waiting) > 0 && !a.needsTurn(f, f.waiting[0]) && a.hasRoom(f) {
			a.resume(f, f.tenant, nowMs)
		}
		if !f.queued && a.lacksOnlyTurn(f) {
			f.queued = true
			a.turns.Push(f.tenant, f)
		}
	}
	a.giveTurns(nowMs)
	a.blocked = slices.DeleteFunc(a.blocked, func(f *flow) bool {
		f.listed = len(f.waiting) > 0
		return !f.listed
	})
	a.worker.handleRequests(a.resumed)
	a.resumed = spare.Reset(a.resumed)
}

// resume admits the first waiting write of a flow, which has waited for the work of the given tenant.
func (a *workerAdmission) resume(f *flow, cause work.Tenant, nowMs uint64) {
	r := f.takeFirst()
	if nowMs >= r.ticket.sinceMs+leastNotedWaitMs {
		a.store.metrics.pacedWrites.Inc()
		r.noteWaitFor(cause, nowMs-r.ticket.sinceMs)
	}
	a.start(f, r, nowMs)
	if r.wait != nil {
		a.worker.locks.proposeAgain(r)
		return
	}
	a.resumed = append(a.resumed, r)
}

func (r *Request) noteWaitFor(t work.Tenant, waitedMs uint64) {
	why := &kvpb.Wait{Cause: kvpb.Wait_CAUSE_OTHER_WORK, NamespaceSum: t.Namespace, UserSum: t.User}
	if t == r.tenant {
		why.Cause = kvpb.Wait_CAUSE_OWN_WORK
	}
	r.noteWait(time.Duration(waitedMs)*time.Millisecond, why)
}

// noteWaitInLog blames the heavy write that was ahead of an applied one. Only the applier may call it, because it reads the
// other write's cost.
func (r *Request) noteWaitInLog() {
	ahead := r.ticket.behind
	if ahead != nil && ahead.appliedWork() >= heavyWork() {
		r.noteWaitFor(ahead.tenant, r.store.config.Raft.Elapsed()-r.ticket.sinceMs)
	}
}

// noteApplied ends the admitted writes of a run, and bills their cost. The applier posts its event before it responds, so a
// client's next write meets the bill.
func (a *workerAdmission) noteApplied(h *replicaHandle, run *shard.Apply) {
	if len(run.Bound) == 0 {
		return
	}
	a.measureBacklog(h, run)
	billsPuts := a.othersAwaitMajority(h) // Otherwise R44 and R52 bound them, because their size shows their cost.
	for _, bound := range run.Bound {
		for _, p := range bound.Proposals {
			r, ok := p.Owner.(*Request)
			if !ok || !r.isAdmitted() || r.ticket.flow.closed {
				continue
			}
			f, cost := r.ticket.flow, r.appliedWork()
			if billsPuts || !p.Command.OnlyPuts() {
				f.addBill(run.Entries[len(run.Entries)-1].GetIndex(), a.worker.ticks, cost)
			}
			a.end(r, cost)
			f.learn(r.ticket.size, cost)
		}
	}
	if a.isContended() {
		a.sampleRoundTrip(h, run.Bound[0].Proposals[0])
	}
}

// sampleRoundTrip keeps only the minimum. An average would include the queue that the window allows, and so raise itself.
func (a *workerAdmission) sampleRoundTrip(h *replicaHandle, p *fsm.Proposal) {
	r, ok := p.Owner.(*Request)
	if !ok || !r.isAdmitted() || r.ticket.flow.isHeavy(r) {
		return
	}
	took := a.store.config.Raft.Elapsed() - r.ticket.sinceMs + 1
	if h.admission.quickestMs == 0 || took < h.admission.quickestMs {
		h.admission.quickestMs = took
	}
}

// end may be called again for a write that has met a lock, or whose response is refused after it was applied.
func (a *workerAdmission) end(r *Request, cost work.Units) {
	t := r.ticket
	if t.ended || t.flow.closed {
		return
	}
	t.ended, t.flow.usedTick = true, a.worker.ticks
	t.flow.addRunning(-1, -t.expected)
	if t.tookTurn {
		a.endTurn(r, cost)
	}
}

// writeRefused tells the worker that an admitted write has ended, probably without being applied.
type writeRefused struct{ request *Request }

func (e writeRefused) handle(w *worker) { w.admission.end(e.request, 0) }

// tick settles bills, refuses the writes that can wait no longer, and drops unused flows.
func (a *workerAdmission) tick() {
	if len(a.flows.all) == 0 {
		return
	}
	// A write that is refused at its deadline would have an unknown outcome for the router.
	dueMs := a.store.config.Raft.Elapsed() + 2*uint64(a.store.config.TickEvery.Milliseconds())
	for _, f := range a.flows.all {
		h := f.replica
		if d := h.raft.CheckLeading(); d != nil {
			a.refuseWaiting(f, d)
			h.admission.turn, h.admission.quickestMs = turn{}, 0
			continue
		}
		f.credit -= f.credit / creditTicks
		if len(f.bills) > 0 {
			f.settleBills(appliedByMajority(h), a.worker.ticks)
		}
		if f.class.openEnded && f.owed >= heavyWork() && a.othersAwaitMajority(h) {
			a.postponeRest(f.user) // The followers are still at work, so the others have no gap yet.
		}
		if len(f.waiting) == 0 {
			f.width = max(f.width/2, f.running, 1)
		}
		a.refuseDue(f, dueMs)
	}
	a.rest()
	a.flows.drop(func(f *flow) bool {
		idle := f.running+len(f.waiting)+len(f.bills) == 0 && f.user.debt == 0
		return !f.replica.raft.Leads() || (idle && a.worker.ticks > f.usedTick+idleFlowTicks)
	})
}

func (a *workerAdmission) refuseDue(f *flow, dueMs uint64) {
	f.waiting = slices.DeleteFunc(f.waiting, func(r *Request) bool {
		if r.deadline == 0 || r.deadline > dueMs {
			return false
		}
		f.addWaitingBytes(-r.bytes)
		a.store.metrics.pacedWrites.Inc()
		r.refuseParked(a.refusal(f))
		return true
	})
}

func (a *workerAdmission) refusal(f *flow) *kvpb.ErrorDetail {
	id := f.replica.shard
	if a.outrunsMajority(f) {
		return busy(id, 50, "such writes of this user and namespace take much work, and most replicas of shard %v have yet to apply the earlier ones: "+
			"send fewer, or let each cover less data", id)
	}
	return busy(id, 50, "such writes of this user and namespace take more than their share of store %v, and earlier ones still wait for shard %v: "+
		"send fewer, or let each cover less data", a.store.config.Store, id)
}

func (a *workerAdmission) refuseWaiting(f *flow, why *kvpb.ErrorDetail) {
	for len(f.waiting) > 0 {
		f.takeFirst().refuseParked(why)
	}
}

// closeReplica refuses the waiting writes of a replica that leaves the worker.
func (a *workerAdmission) closeReplica(h *replicaHandle, why *kvpb.ErrorDetail) {
	for _, f := range a.flows.all {
		if f.replica == h {
			a.refuseWaiting(f, why)
		}
	}
	a.releaseSteps(h, math.MaxUint64)
	a.flows.drop(func(f *flow) bool { return f.replica == h })
	a.blocked = slices.DeleteFunc(a.blocked, func(f *flow) bool { return f.closed })
}
