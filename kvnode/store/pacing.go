package store

import (
	"hash/crc32"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
)

// workerPacer admits work into a shard's log no faster than a majority applies it (R52a).
//
// A leader answers a write once it has applied it itself, and a request of a few bytes can take a second to apply. If
// the followers are slower, for example because their caches are cold, one client can thus leave them minutes of work.
// No limit on bytes notices that. All later writes would wait for that work, at the limit of R52 or after an election.
//
// So the leader times each write other than plain puts, and bills the time to a [workAccount]. The bill is open until
// a majority has applied the write. While an account has too much open, its further writes wait in order of arrival.
// The writes of other accounts pass them.
//
// Invariants:
//
//   - A write waits before it has reserved memory or is proposed, so it can always be refused.
//   - A step that ends a transaction never waits, because it releases locks (X8).
//   - An account without open bills and running writes admits one write, whatever that costs.
//   - Pacing affects no outcome, so a new leader begins without accounts.
type workerPacer struct{ feature }

// replicaPacing is a leader's state for the [workerPacer].
type replicaPacing struct {
	// The worker owns these.
	accounts     []*workAccount
	waitingBytes int64 // of the writes that wait in all accounts
	// unbilled is the time of quick writes since the last bill. The write that takes it to leastBill pays for them all.
	// Each source thus pays its share on average, and few writes cost the worker an event.
	unbilled atomic.Int64
}

// workSource identifies the writes of one kind in one namespace, which are expected to cost about the same.
type workSource struct {
	namespaceSum uint32
	kind         command.Kind
	op           collection.Code
}

func sourceOf(c *command.Command) workSource {
	source, key := workSource{kind: c.Kind}, c.Key
	if len(c.Writes) > 0 {
		key = c.Writes[0].Key
	}
	if c.Kind == command.Collection {
		source.op = collection.CodeOf(c.Value)
	}
	prefix, _, _ := keyspace.CutNamespace(key)
	source.namespaceSum = crc32.Checksum(prefix, castagnoli)
	return source
}

// workAccount holds the work of one [workSource] that a majority has yet to apply. It may owe workAllowance, plus a
// credit for the work that a majority has lately applied without delay. So followers that keep up set no limit.
//
// The cost of a write is known only afterwards. A window therefore bounds the writes that run at once, while the account
// has waiting writes or is costly. It holds as many as would fill workAllowance, and grows by at most one per write.
type workAccount struct {
	source       workSource
	bills        []workBill // the open ones, oldest first
	owed, credit time.Duration
	billedTick   uint64
	latest       time.Duration // what the latest write has taken, as far as the worker has heard

	window, running int
	waiting         []*Request
	waitingBytes    int64
}

// workBill is time that the leader has spent on entries up to a log index.
type workBill struct {
	index, tick uint64
	took        time.Duration
}

func allowance() time.Duration { return time.Duration(workAllowance.Get()) }

func (a *workAccount) isCostly() bool { return a.window < openWindow }

// isOverdrawn expects each running write to cost as much as the latest one.
func (a *workAccount) isOverdrawn() bool {
	return a.owed+time.Duration(a.running)*a.latest >= allowance()+a.credit
}

func (a *workAccount) hasRoom() bool { return !a.isOverdrawn() && a.running < a.window }

// needsTicks is false once the account only remembers its window.
func (a *workAccount) needsTicks() bool { return len(a.bills)+len(a.waiting) > 0 || a.credit > 0 }

// needsTicks reports whether the leader must stay awake, because the answers to its heartbeats settle bills.
func (p *replicaPacing) needsTicks() bool {
	return slices.ContainsFunc(p.accounts, (*workAccount).needsTicks)
}

func (p *replicaPacing) find(source workSource) *workAccount {
	for _, a := range p.accounts {
		if a.source == source {
			return a
		}
	}
	return nil
}

// parks returns true if it has made an admitted request wait, or has refused it. A write that has waited passes through
// worker.handleRequests again.
func (wp *workerPacer) parks(h *replicaHandle, r *Request, nowMs uint64) bool {
	if len(h.pacing.accounts) == 0 || r.isRead() || r.proposal.Command.OnlyPuts() {
		return false
	}
	if r.account != nil || r.reservation.measured || request.Resolves(r.Call) || r.renewsLease() { // the first two have passed before
		return false
	}
	a := h.pacing.find(sourceOf(&r.proposal.Command))
	switch {
	case a == nil:
		return false
	case len(a.waiting) == 0 && !a.isOverdrawn() && !a.isCostly():
		return false
	case len(a.waiting) == 0 && a.hasRoom():
		a.start(r)
		return false
	case wp.isDue(r, nowMs), !h.pacing.mayWait(a, r.bytes, wp.store.config.MaxShardBytes):
		r.refuse(pacingRefusal(h))
		return true
	}
	if len(a.waiting) == 0 {
		a.window = min(a.window, openWindow)
	}
	a.waiting = append(a.waiting, r)
	a.waitingBytes += r.bytes
	h.pacing.waitingBytes += r.bytes
	wp.store.metrics.pacedWrites.Inc()
	wp.worker.touch(h)
	return true
}

// mayWait bounds the waiting writes of the account and of the shard, which take the memory of the whole store.
func (p *replicaPacing) mayWait(a *workAccount, bytes, maxShardBytes int64) bool {
	fitsAccount := a.waitingBytes == 0 || a.waitingBytes+bytes <= maxShardBytes/waitingShare
	return fitsAccount && (p.waitingBytes == 0 || p.waitingBytes+bytes <= maxShardBytes)
}

func (a *workAccount) start(r *Request) {
	a.running++
	r.account = a
}

// isDue reports whether a write must stop waiting. At its deadline, the router would take its outcome for unknown.
func (wp *workerPacer) isDue(r *Request, nowMs uint64) bool {
	return r.deadline > 0 && r.deadline <= nowMs+2*uint64(wp.store.config.TickEvery.Milliseconds())
}

func pacingRefusal(h *replicaHandle) *kvpb.ErrorDetail {
	return busy(h.shard, 50, "such writes of this namespace take much work, and most replicas of shard %v have yet to apply the earlier ones: "+
		"send fewer, or let each cover less data", h.shard)
}

// tick lets credits fade, refuses the writes that can wait no longer, and drops unused accounts.
func (wp *workerPacer) tick(h *replicaHandle) {
	p := &h.pacing
	if len(p.accounts) == 0 {
		return
	}
	nowMs := wp.store.config.Raft.Elapsed()
	for _, a := range p.accounts {
		a.credit -= a.credit / creditTicks
		if a.credit < leastBill {
			a.credit = 0
		}
		a.waiting = slices.DeleteFunc(a.waiting, func(r *Request) bool {
			if !wp.isDue(r, nowMs) {
				return false
			}
			p.endWait(a, r)
			r.refuse(pacingRefusal(h))
			return true
		})
	}
	wp.review(h)
	p.accounts = slices.DeleteFunc(p.accounts, func(a *workAccount) bool {
		return !a.needsTicks() && a.running == 0 && (!a.isCostly() || wp.worker.ticks > a.billedTick+costlyTicks)
	})
}

func (p *replicaPacing) endWait(a *workAccount, r *Request) {
	p.waitingBytes -= r.bytes
	a.waitingBytes -= r.bytes
}

// review settles the bills of the entries that a majority has applied, and admits the waiting writes that have room.
func (wp *workerPacer) review(h *replicaHandle) {
	p := &h.pacing
	if d := h.raft.CheckLeading(); d != nil {
		p.refuseAll(d)
		return
	}
	applied := h.raft.SyncLag().AppliedByMajority()
	if h.raft.Fitness().NeedsFrozenVoter() { // It applies nothing until it is rebuilt (R73).
		applied = math.MaxUint64
	}
	var admitted []*Request
	for _, a := range p.accounts {
		a.settle(applied, wp.worker.ticks)
		for len(a.waiting) > 0 && a.hasRoom() {
			r := a.waiting[0]
			a.waiting[0] = nil
			a.waiting = a.waiting[1:]
			p.endWait(a, r)
			a.start(r)
			admitted = append(admitted, r)
		}
	}
	wp.worker.handleRequests(admitted)
}

func (a *workAccount) settle(applied, tick uint64) {
	a.bills = slices.DeleteFunc(a.bills, func(b workBill) bool {
		if b.index > applied {
			return false
		}
		a.owed -= b.took
		if tick <= b.tick+promptTicks {
			a.credit += b.took
		}
		return true
	})
}

// refuseAll ends the pacing of a replica that no longer leads.
func (p *replicaPacing) refuseAll(why *kvpb.ErrorDetail) {
	for _, a := range p.accounts {
		for _, r := range a.waiting {
			r.refuse(why)
		}
	}
	p.accounts, p.waitingBytes = nil, 0
}

// reportTime tells the worker what an ending write has cost, if the [workerPacer] needs to know. The event precedes the
// response, so the client's next write meets the bill.
func (r *Request) reportTime() {
	h, took := r.replica, r.proposal.Cost.Took
	e := writeTimed{replica: h, account: r.account, took: took, long: r.proposal.Cost.Long}
	if took > 0 && h.pacing.unbilled.Add(int64(took)) >= int64(leastBill) {
		e.billed = time.Duration(h.pacing.unbilled.Swap(0))
		e.source, e.index = sourceOf(&r.proposal.Command), h.appliedIndex.Load()
	}
	if e.billed > 0 || e.account != nil {
		r.store.workerOf(r.shard()).inbox.post(e)
	}
}

// writeTimed is the event of [Request.reportTime].
type writeTimed struct {
	replica *replicaHandle // nil if the write was refused before it reached one
	account *workAccount   // in which the write has counted as running, or nil
	took    time.Duration  // zero if the write was not applied
	long    bool           // as in fsm.Cost

	// The write pays if "billed" is not zero.
	billed time.Duration
	source workSource
	index  uint64
}

// window returns how many such writes fit the allowance. Only a long write makes its account costly, because on a busy
// machine any write can take a few time slices.
func (e writeTimed) window() int {
	fit := int(allowance() / max(e.took, time.Microsecond))
	if e.long {
		return max(fit, 1)
	}
	return max(fit, openWindow)
}

func (e writeTimed) handle(w *worker) {
	a, h := e.account, e.replica
	if a != nil {
		a.running--
		if e.took > 0 {
			a.window, a.latest = min(a.window+1, e.window()), e.took
		}
	}
	if h == nil || w.replicas[h.shard] != h || !h.raft.Leads() {
		return
	}
	if e.billed > 0 {
		h.pacing.bill(&e, w.ticks)
	}
	if h.pacing.waitingBytes > 0 || h.quiescence.quiesced {
		w.touch(h)
	}
}

func (p *replicaPacing) bill(e *writeTimed, tick uint64) {
	a := p.find(e.source)
	if a == nil {
		a = &workAccount{source: e.source, window: openWindow}
		p.accounts = append(p.accounts, a)
	}
	a.bills = append(a.bills, workBill{index: e.index, tick: tick, took: e.billed})
	a.owed += e.billed
	a.billedTick, a.latest = tick, e.took
	a.window = min(a.window, e.window())
}
