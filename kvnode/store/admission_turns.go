package store

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/shard/etcd"
)

// turn is the right to run a heavy write (R100). Each shard has one, so a light write finds at most one heavy write ahead of
// it. Each namespace has one for the whole worker, so it gains nothing by spreading its load over shards. A write needs both,
// and a fair queue hands them out.
//
// Turns alone would still let open-ended writes follow each other without a gap, and a client that sends one request at a
// time would get one answer for each of them. So their user then rests for as long as they have taken.
type turn struct {
	write     *Request // nil if the turn is free
	beganTick uint64
}

// isTaken disregards a write that has long been uncommitted, because a shard without a quorum must not hold up others.
func (t *turn) isTaken(tick uint64) bool {
	if t.write == nil || t.write.ticket.flow.closed {
		return false
	}
	h := t.write.ticket.flow.replica
	return tick < t.beganTick+uncommittedTurnTicks || h.raft.Applicable() > h.appliedIndex.Load()
}

// needsTurn also protects a lone tenant's light requests from its own open-ended writes. Without namespaces and
// authentication, all clients are one tenant.
func (a *workerAdmission) needsTurn(f *flow, r *Request) bool {
	return f.isHeavy(r) && (a.isContended() || (f.class.openEnded && a.worker.ticks < a.lightUntil))
}

func (a *workerAdmission) lacksOnlyTurn(f *flow) bool {
	if len(f.waiting) == 0 || f.running > 0 || !a.needsTurn(f, f.waiting[0]) {
		return false
	}
	rests := f.class.openEnded && f.measured && f.user.debt >= a.workOfTick()
	return !rests && a.hasRoom(f)
}

// giveTurns also drops the flows from the queue that have ceased to need a turn, or to be ready for it.
func (a *workerAdmission) giveTurns(nowMs uint64) {
	tick := a.worker.ticks
	mayLeave := func(_ work.Tenant, f *flow) bool {
		return !a.lacksOnlyTurn(f) || (!f.replica.admission.turn.isTaken(tick) && !f.user.namespace.turn.isTaken(tick))
	}
	for a.turns.Len() > 0 {
		f, _, ok := a.turns.Pop(mayLeave)
		if !ok {
			return
		}
		f.queued = false
		if !a.lacksOnlyTurn(f) {
			continue
		}
		r := f.waiting[0]
		r.ticket.tookTurn = true
		a.resume(f, a.lastTurn, nowMs)
		a.turns.Charge(f.tenant, r.ticket.expected)
		f.replica.admission.turn, f.user.namespace.turn, a.lastTurn = turn{r, tick}, turn{r, tick}, f.tenant
	}
}

func (a *workerAdmission) endTurn(r *Request, cost work.Units) {
	f := r.ticket.flow
	for _, t := range [...]*turn{&f.replica.admission.turn, &f.user.namespace.turn} {
		if t.write == r {
			*t = turn{}
		}
	}
	a.turns.Charge(f.tenant, cost-r.ticket.expected)
	if f.class.openEnded && cost >= heavyWork() && !f.isStep(cost) {
		f.user.debt = min(f.user.debt+cost, maxRestTicks*a.workOfTick())
		a.postponeRest(f.user)
	}
}

// isStep reports whether a write was as short as a step of divided work. The gaps between steps already let others pass,
// and a rest after each would multiply the time that the work takes.
func (f *flow) isStep(cost work.Units) bool {
	return f.class.reach != etcd.NamedKeys && f.replica.level.load() >= level.DividedEtcds && cost < dividedStepWork
}

// postponeRest keeps the current tick from counting as rest for a user that must wait.
func (a *workerAdmission) postponeRest(user *share) {
	if user.debt >= a.workOfTick() {
		user.workedTick = a.worker.ticks
	}
}

// rest takes a tick off the debt of each user that has no turn, and has not worked since the previous tick.
func (a *workerAdmission) rest() {
	for t, user := range a.flows.users {
		if user.debt == 0 || a.worker.ticks <= user.workedTick+1 {
			continue
		}
		if turn := &user.namespace.turn; !turn.isTaken(a.worker.ticks) || turn.write.tenant != t {
			user.debt = max(0, user.debt-a.workOfTick())
		}
	}
}

func (a *workerAdmission) workOfTick() work.Units {
	return work.Units(max(1, a.store.config.TickEvery.Milliseconds())) * work.Millisecond
}
