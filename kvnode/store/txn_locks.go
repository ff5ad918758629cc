package store

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// lockQueue holds the requests that wait for the locks of one prepared transaction (X6).
//
// The requests must wait because the value of a locked key is unknown here. Another shard may already have decided
// that the transaction commits. A read finds the lock in worker.confirm. A write finds the lock when it is applied,
// and is proposed again later.
//
// A wait ends in one of three ways:
//   - The locks are released. The request goes on, or waits for the next blocking transaction.
//   - The queue gets older than LockWait. The request gets a BUSY error that names the lock, so that the router can
//     finish the transaction (X7).
//   - The replica stops leading. The request gets NOT_LEADER.
//
// The worker never misses a release. The applier first releases the locks, and then notifies the worker, which checks
// the queues.
//
// No request starves. A read ignores transactions that are prepared while it waits, because they commit after the
// read began. While a write waits, new transactions may not lock its keys.
type lockQueue struct {
	part     *fsm.Part
	sinceMs  uint64 // when the queue was created, on the store's monotonic clock
	requests []*Request
}

// lockWait is the state of a request that is blocked by a transaction's lock.
type lockWait struct {
	// blockers lists the prepared transactions that have locked the request's keys. The request waits for them one at
	// a time, starting with blockers[0].
	blockers []fsm.Blocker
	sinceMs  uint64
	key      []byte   // the locked key at which the wait began
	held     []string // the keys of a waiting write, which new transactions may not lock
}

// workerLocks manages the requests that wait for transaction locks at one worker's replicas.
type workerLocks struct{ feature }

// holdRead checks whether transactions have locked keys that a read needs. If so, it queues or refuses the read, and
// returns true. It must be the last check before the read is served.
func (wl *workerLocks) holdRead(r *Request) bool {
	h, blockers := r.replica, r.blockers()
	if len(blockers) == 0 {
		return false
	}
	if !h.raft.Leads() && request.Stale(r.Call) != nil {
		r.refuse(refused(kvpb.Reason_REASON_TOO_STALE, h.shard, "a transaction has locked a key of the read, so only the leader can serve it"))
		return true
	}
	r.wait = &lockWait{key: blockers[0].Lock().Key}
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
		// Clients ask for one namespace. The routers' statistics ask for all, and must not wait for the flush of one.
		if len(call.Counters.Namespaces) > 1 {
			found = slices.DeleteFunc(found, func(b fsm.Blocker) bool { return b.Part.IsFlush })
		}
	case *kvpb.Request_Fetch:
		for _, key := range call.Fetch.Keys {
			found = locks.BlockingRead(key, now, found)
		}
	}
	return found
}

// loadLocks asks a state machine to load its transaction locks, so that a stale read can check them. After a restart
// or a snapshot, the locks are normally loaded when the next log entry is applied. On an idle shard that entry may
// never come.
type loadLocks struct{ request *Request }

func (t loadLocks) execute(a *applier) bool {
	h := t.request.replica
	if err := a.search(h, (*fsm.Machine).Load); err != nil {
		t.request.refuse(h.suspendedRefusal(err.Error()))
		return a.failReplica(h, "read the locks of transactions", err)
	}
	a.worker.inbox.post(locksLoaded(t))
	return true
}

func (t loadLocks) abandon() { t.request.refuse(t.request.store.shuttingDown(t.request.shard())) }

// locksLoaded is the event that tells a worker to resume a stale read. The read had to wait until the replica's
// transaction locks were loaded into memory.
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

// writeLocked tells the worker that a write had no effect, because a transaction has locked one of its keys.
type writeLocked struct{ request *Request }

func (e writeLocked) handle(w *worker) {
	r := e.request
	h, p := r.replica, r.proposal
	lock := lockOf(&p.Outcome)
	if r.wait == nil {
		r.wait = &lockWait{}
	}
	r.wait.key = lock.Key
	h.txns.unhold(r.wait.held)
	if p.Command.Kind == command.TxnPiece {
		// Its reservation may be the whole pool. It keeps its earlier keys, or two busy ones could block it in turn.
		r.releaseReservation()
	} else {
		r.wait.held = nil
	}
	r.wait.held = append(r.wait.held, heldKeys(&p.Command, lock)...)
	h.txns.hold(r.wait.held)
	p.Outcome, p.Done = effect.Outcome{}, heldWriteDone
	var blockers []fsm.Blocker
	if part := h.locks.Part(lock.ID); part != nil {
		blockers = append(blockers, fsm.Blocker{Part: part, Hash: lock.Hash})
	}
	w.locks.beginWait(r, blockers)
}

func (e writeLocked) abandon() { e.request.refuse(e.request.store.shuttingDown(e.request.shard())) }

// heldKeys lists the keys to reserve for a write that is waiting for a lock. New transactions may not lock these
// keys. A range deletion, a transaction in pieces and a compared range reserve only the key at which they were blocked.
func heldKeys(c *command.Command, lock *effect.Lock) (keys []string) {
	if c.Kind == command.DeleteRange || c.Kind == command.TxnPiece {
		return []string{string(lock.Key)}
	}
	for key := range c.Accesses() {
		keys = append(keys, string(key))
	}
	if len(c.Counts()) > 0 {
		keys = append(keys, string(lock.Key))
	}
	return keys
}

// heldWriteDone handles the result of a write that was retried after waiting for a transaction's lock. During the
// wait, the write's keys were reserved, so that no new transaction could lock them. heldWriteDone ends that
// reservation, unless the retry has run into another lock.
func heldWriteDone(p *fsm.Proposal) {
	if r := p.Owner.(*Request); p.Outcome.Refusal != effect.Locked {
		r.store.workerOf(r.shard()).inbox.post(heldWriteEnded{r.replica, r.wait.held})
	}
	writeDone(p)
}

// heldWriteEnded tells the worker that a write has finished after waiting for a lock. New transactions may then lock
// the write's keys again.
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

// heldKeyOf returns a key that the command needs and that is reserved for a blocked write, or nil. New transactions may
// not lock reserved keys, nor a range that has one.
func (t *replicaTxns) heldKeyOf(c *command.Command) (least []byte) {
	if len(t.held) == 0 {
		return nil
	}
	for key := range c.Accesses() {
		if t.held[string(key)] > 0 {
			return key
		}
	}
	if spans := c.Spans(); len(spans) > 0 {
		for key := range t.held {
			if spans.Contains(key) && (least == nil || key < string(least)) {
				least = []byte(key)
			}
		}
	}
	return least
}

// beginWait makes a request wait for the transactions whose locks it has run into. The locks may have been released
// already.
func (wl *workerLocks) beginWait(r *Request, blockers []fsm.Blocker) {
	h := r.replica
	r.wait.blockers, r.wait.sinceMs = blockers, wl.store.config.Raft.Elapsed()
	h.txns.waiters.Add(1)
	h.txns.lockWaits.Add(1)
	h.txns.noteContested(r.wait.key)
	wl.store.metrics.txns.lockWaits.Inc()
	if d := h.raft.CheckLeading(); d != nil {
		wl.refuseWaiter(r, d)
		return
	}
	wl.advanceWaiter(r)
}

// advanceWaiter makes a request wait for the next transaction that still blocks it. If there is no such transaction,
// the request resumes. A write is proposed again. A read is served with the timestamp and shard version that it had
// before the wait.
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
	if !wl.worker.admission.parksAgain(r) {
		wl.proposeAgain(r)
	}
}

func (wl *workerLocks) proposeAgain(r *Request) {
	// A last piece that queued for memory again could lose its keys to a new lock each time. It may exceed the pool, as
	// it does on a follower, because a store runs one [join] at a time.
	if bytes := r.piecedMemory(); bytes > 0 {
		wl.store.replies.resize(&r.reservation, min(bytes, wl.store.replies.maxLarge))
	}
	r.replica.propose(r.proposal)
	wl.worker.touch(r.replica)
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

// reviewQueues checks the queues of requests that wait for locks. Each queue waits for one transaction. If that
// transaction has released its locks, the requests go on. Otherwise they are refused once the queue is older than
// LockWait.
func (wl *workerLocks) reviewQueues(h *replicaHandle) {
	now, limit := wl.store.config.Raft.Elapsed(), uint64(wl.store.config.LockWait.Milliseconds())
	var ended []*lockQueue
	h.txns.queues = slices.DeleteFunc(h.txns.queues, func(q *lockQueue) bool {
		over := q.part.Released() || now-q.sinceMs >= limit
		if over {
			ended = append(ended, q)
		} else {
			q.requests = slices.DeleteFunc(q.requests, func(r *Request) bool { return wl.refuseIfLate(r, now) })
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

// refuseIfLate refuses a waiting request in the last ticks of its time, once it has used half of that. Without a response,
// its router could only blame the store, and could not tell that a write has had no effect.
func (wl *workerLocks) refuseIfLate(r *Request, nowMs uint64) bool {
	left := r.deadline - min(r.deadline, nowMs)
	if r.deadline == 0 || left > uint64(2*wl.store.config.TickEvery.Milliseconds()) || left > nowMs-r.wait.sinceMs {
		return false
	}
	wl.refuseWaiter(r, write.LockedError(r.wait.blockers[0].Lock(), r.replica.raft.Now(), r.replica.shard))
	return true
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
	r.refuseParked(why)
}

// refuseParked refuses a request that waits outside the log, and frees any keys that it has held since it met a lock.
func (r *Request) refuseParked(why *kvpb.ErrorDetail) {
	if r.wait != nil {
		r.replica.txns.unhold(r.wait.held)
	}
	r.refuse(why)
}

func (wl *workerLocks) endWait(r *Request) {
	r.wait.blockers = nil
	r.replica.txns.waiters.Add(-1)
	took := time.Duration(wl.store.config.Raft.Elapsed()-r.wait.sinceMs) * time.Millisecond
	wl.store.metrics.txns.lockWaitSeconds.Observe(took.Seconds())
	r.noteWait(took, &kvpb.Wait{Cause: kvpb.Wait_CAUSE_LOCK, Key: r.wait.key})
}
