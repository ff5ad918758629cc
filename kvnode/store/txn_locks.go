package store

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// lockQueue holds the requests that wait for the locks of one part, which is this shard's share of a prepared
// transaction (X6).
//
// The transaction may already have committed at the shard that decides it, so the value of a locked key is not known
// here. A read finds the lock in worker.confirm. A write finds the lock when it is applied, and is proposed again
// later. A wait ends in one of three ways:
//
//	the part is released        the request goes on, or waits for its next part
//	the queue is LockWait old   BUSY with the lock, which the router then resolves (X7)
//	the replica stops leading   NOT_LEADER
//
// No release of locks is missed. The applier publishes the release before it tells the worker of the applied entries,
// and the worker then checks the queues.
//
// No request starves. A read waits only for the parts that it found first, because later parts commit after the read
// began. While a write waits, new parts that need the write's keys are refused.
type lockQueue struct {
	part     *fsm.Part
	sinceMs  uint64 // when the queue was created, on the store's monotonic clock
	requests []*Request
}

// lockWait is the state of a request that has met a lock.
type lockWait struct {
	// blockers lists the prepared transactions that the request waits for. The request is in the lockQueue of the
	// first.
	blockers []fsm.Blocker
	sinceMs  uint64
	held     []string // the keys of a waiting write, which new transactions may not lock
}

// workerLocks runs the lock queues of one worker's replicas.
type workerLocks struct{ feature }

// holdRead checks a confirmed read for locks of transactions. If there are any, it queues or refuses the read and
// returns true.
func (wl *workerLocks) holdRead(r *Request) bool {
	h, blockers := r.replica, r.blockers()
	if len(blockers) == 0 {
		return false
	}
	if !h.raft.Leads() && request.Stale(r.Call) != nil {
		r.refuse(refused(kvpb.Reason_REASON_TOO_STALE, h.shard, "a transaction has locked a key of the read, so only the leader can serve it"))
		return true
	}
	r.wait = &lockWait{}
	wl.beginWait(r, blockers)
	return true
}

// blockers lists the prepared transactions whose locks a read must wait for.
func (r *Request) blockers() (found []fsm.Blocker) {
	locks, now := r.replica.locks, r.at.shard
	switch call := r.Call.Call.(type) {
	case *kvpb.Request_Get:
		return locks.BlockingRead(call.Get.Key, now, nil)
	case *kvpb.Request_FetchNodes:
		return locks.BlockingRead(call.FetchNodes.Key, now, nil)
	case *kvpb.Request_ScanPage:
		return locks.BlockingRange(call.ScanPage.Start, call.ScanPage.End, now, nil)
	case *kvpb.Request_Counters:
		for _, prefix := range call.Counters.Namespaces {
			found = locks.BlockingRange(prefix, kvpb.PrefixEnd(prefix), now, found)
		}
	case *kvpb.Request_Fetch:
		for _, key := range call.Fetch.Keys {
			found = locks.BlockingRead(key, now, found)
		}
	}
	return found
}

// loadLocks makes a state machine load its transaction locks, which a stale read needs. After a start or a snapshot,
// the machine would otherwise load them only with its next log entry, and an idle shard gets no entries.
type loadLocks struct{ request *Request }

func (t loadLocks) execute(a *applier) bool {
	if err := t.request.replica.machine.Load(); err != nil {
		h := t.request.replica
		t.request.refuse(h.suspendedRefusal(err.Error()))
		return a.failReplica(h, "read the locks of transactions", err)
	}
	a.worker.inbox.post(locksLoaded(t))
	return true
}

func (t loadLocks) abandon() { t.request.refuse(t.request.store.shuttingDown(t.request.shard())) }

// locksLoaded hands a stale read back to its worker, once the state machine has loaded its transaction locks.
type locksLoaded loadLocks

func (e locksLoaded) handle(w *worker) {
	h := e.request.replica
	if w.replicas[h.shard] != h {
		e.request.refuse(w.store.noReplica(h.shard))
		return
	}
	w.read(h, e.request)
	w.touch(h)
}

func (e locksLoaded) abandon() { loadLocks(e).abandon() }

// writeLocked is a write that had no effect because of a lock.
type writeLocked struct{ request *Request }

func (e writeLocked) handle(w *worker) {
	r := e.request
	h, p := r.replica, r.proposal
	lock := lockOf(&p.Outcome)
	if r.wait == nil {
		r.wait = &lockWait{}
	}
	h.txns.unhold(r.wait.held)
	r.wait.held = heldKeys(&p.Command, lock)
	h.txns.hold(r.wait.held)
	p.Outcome, p.Done = effect.Outcome{}, heldWriteDone
	var blockers []fsm.Blocker
	if part := h.locks.Part(lock.ID); part != nil {
		blockers = append(blockers, fsm.Blocker{Part: part, Hash: lock.Hash})
	}
	w.locks.beginWait(r, blockers)
}

func (e writeLocked) abandon() { e.request.refuse(e.request.store.shuttingDown(e.request.shard())) }

// heldKeys lists the keys that new transactions may not lock while the given write waits. For a range deletion, that
// is only the locked key at which the deletion stopped.
func heldKeys(c *command.Command, lock *effect.Lock) (keys []string) {
	if c.Kind == command.DeleteRange {
		return []string{string(lock.Key)}
	}
	for key := range c.Accesses() {
		keys = append(keys, string(key))
	}
	return keys
}

// heldWriteDone is the Done callback of a write that was proposed again after it met a lock. New transactions may not
// lock the write's keys until the write is answered. That protection must last so long because the write can meet a
// further lock, from a TxnPrepare that was admitted before the protection began.
func heldWriteDone(p *fsm.Proposal) {
	if r := p.Owner.(*Request); p.Outcome.Refusal != effect.Locked {
		r.store.workerOf(r.shard()).inbox.post(heldWriteEnded{r.replica, r.wait.held})
	}
	writeDone(p)
}

// heldWriteEnded reports that a write which had met a lock is answered, so that transactions may lock its keys again.
type heldWriteEnded struct {
	replica *replicaHandle
	keys    []string
}

func (e heldWriteEnded) handle(*worker) { e.replica.txns.unhold(e.keys) }

func (t *replicaTxns) hold(keys []string) {
	if t.held == nil {
		t.held = map[string]int{}
	}
	for _, key := range keys {
		t.held[key]++
	}
}

func (t *replicaTxns) unhold(keys []string) {
	for _, key := range keys {
		t.held[key]--
		if t.held[key] == 0 {
			delete(t.held, key)
		}
	}
	if len(t.held) == 0 {
		t.held = nil // free the empty map, because Go maps do not shrink
	}
}

// holdsKeyOf reports whether the command shares a key with an unanswered write that has met a lock.
func (t *replicaTxns) holdsKeyOf(c *command.Command) bool {
	if len(t.held) == 0 {
		return false
	}
	for key := range c.Accesses() {
		if t.held[string(key)] > 0 {
			return true
		}
	}
	return false
}

// beginWait makes a request wait for the transactions whose locks it has run into. The locks may have been released
// already.
func (wl *workerLocks) beginWait(r *Request, blockers []fsm.Blocker) {
	h := r.replica
	r.wait.blockers, r.wait.sinceMs = blockers, wl.store.config.Raft.Elapsed()
	h.txns.waiters.Add(1)
	h.txns.lockWaits.Add(1)
	wl.store.metrics.txns.lockWaits.Inc()
	if d := h.raft.CheckLeading(); d != nil {
		wl.refuseWaiter(r, d)
		return
	}
	wl.advanceWaiter(r)
}

// advanceWaiter queues a request behind the first of its blocking transactions that still holds its locks. If there
// is none, the request goes on. A read keeps the shard time and version that worker.confirm noted for it.
func (wl *workerLocks) advanceWaiter(r *Request) {
	h, wait := r.replica, r.wait
	for len(wait.blockers) > 0 && wait.blockers[0].Part.Released() {
		wait.blockers = wait.blockers[1:]
	}
	if len(wait.blockers) > 0 {
		q := wl.queueOf(h, wait.blockers[0].Part)
		q.requests = append(q.requests, r)
		return
	}
	wl.endWait(r)
	if r.isRead() {
		wl.worker.retainView(r)
		return
	}
	h.raft.Propose(r.proposal)
	wl.worker.touch(h)
}

func (wl *workerLocks) queueOf(h *replicaHandle, part *fsm.Part) *lockQueue {
	for _, q := range h.txns.queues {
		if q.part == part {
			return q
		}
	}
	q := &lockQueue{part: part, sinceMs: wl.store.config.Raft.Elapsed()}
	h.txns.queues = append(h.txns.queues, q)
	return q
}

// reviewQueues ends each queue whose blocking transaction has released its locks, or has blocked the queue for too
// long.
func (wl *workerLocks) reviewQueues(h *replicaHandle) {
	now, limit := wl.store.config.Raft.Elapsed(), uint64(wl.store.config.LockWait.Milliseconds())
	var ended []*lockQueue
	h.txns.queues = slices.DeleteFunc(h.txns.queues, func(q *lockQueue) bool {
		over := q.part.Released() || now-q.sinceMs >= limit
		if over {
			ended = append(ended, q)
		}
		return over
	})
	for _, q := range ended {
		for _, r := range q.requests {
			if q.part.Released() {
				wl.advanceWaiter(r)
				continue
			}
			wl.store.metrics.txns.lockTimeouts.Inc()
			wl.refuseWaiter(r, write.LockedError(r.wait.blockers[0].Lock(), h.raft.Now(), h.shard))
		}
	}
}

func (wl *workerLocks) refuseQueues(h *replicaHandle, why *kvpb.ErrorDetail) {
	for _, q := range h.txns.queues {
		for _, r := range q.requests {
			wl.refuseWaiter(r, why)
		}
	}
	h.txns.queues = nil
}

func (wl *workerLocks) refuseWaiter(r *Request, why *kvpb.ErrorDetail) {
	wl.endWait(r)
	r.replica.txns.unhold(r.wait.held)
	r.refuse(why)
}

func (wl *workerLocks) endWait(r *Request) {
	r.wait.blockers = nil
	r.replica.txns.waiters.Add(-1)
	wl.store.metrics.txns.lockWaitSeconds.Observe(float64(wl.store.config.Raft.Elapsed()-r.wait.sinceMs) / 1000)
}
