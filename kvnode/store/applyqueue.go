package store

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// applyQueue holds a worker's committed entries and tasks until the applier has room for them, so that the worker
// never blocks.
//
// The queue also delays a follower's entries on purpose, unless its leader has asked for them. The delayed entries of
// one replica are called a run, and are applied together. That saves engine writes: bookkeeping such as the applied
// index and the clients' sessions is written at most once per run.
//
// A run goes to the applier when it is full, when the replica becomes leader, or at the next tick. A small run may
// wait longer, until its first entry has been in the log for maxDeferredTicks (R42).
type applyQueue struct {
	backlog []*replicaHandle // replicas whose entries or tasks wait for room in the applier's queue
	// deferred lists the replicas whose committed entries are held back, because no client waits for them.
	deferred      []*replicaHandle
	bytes         int  // bytes is an upper bound on the total size of the unapplied entries of the replicas in "deferred".
	urgentWasLast bool // clients wait for the work that was last passed to the applier
}

// queueState says which list of the applyQueue a replica is in.
type queueState int

const (
	notQueued queueState = iota
	inDeferred
	inBacklog
)

// queueJob queues a work item for the applier, behind all earlier items of the same replica.
func (w *worker) queueJob(j job) {
	h, f := j.replica, &w.applyQueue
	switch {
	case h.isFrozen() && !j.isTask():
		j.run.Abandon()
		return
	case h.queueState == notQueued && h.mayDefer(&j):
		h.unapplied = append(h.unapplied, j)
		h.queueState = inDeferred
		f.deferred = append(f.deferred, h)
	case h.queueState == inDeferred && h.mayDefer(&j) && h.unapplied[0].run.Extend(&j.run):
	default:
		h.unapplied = append(h.unapplied, j)
		w.submit(h)
		return
	}
	f.bytes += j.run.Bytes()
	if f.bytes >= maxDeferredBytes {
		w.flushDeferred(func(*replicaHandle) bool { return false })
	} else if len(h.unapplied[0].run.Entries) >= maxDeferredEntries || h.runIsOverdue() {
		w.submit(h)
	}
}

// runIsOverdue reports whether a follower has put off applying its committed entries for too long. That is so once
// the oldest of them has been in the log for maxDeferredTicks.
func (h *replicaHandle) runIsOverdue() bool {
	return h.raft.AgeTicks(h.unapplied[0].run.Entries[0].GetIndex()) >= maxDeferredTicks
}

// mayDefer reports whether the entries in j may wait, so that they can be applied together with later entries. Only a
// follower defers entries, and only if no client waits for them.
//
// A boundary entry (one that must be applied alone) is never deferred. Such an entry may complete a split, and
// deferring it would delay the start of the child shards (S15).
func (h *replicaHandle) mayDefer(j *job) bool {
	return !j.isTask() && len(j.run.Bound) == 0 && !h.raft.Leads() && !j.run.Boundary() && !h.isAskedFor(j)
}

// submit passes a replica's queued entries and tasks to the applier. If the applier's queue is full, they wait in the
// backlog until there is room.
func (w *worker) submit(h *replicaHandle) {
	f := &w.applyQueue
	if h.queueState == inDeferred {
		f.deferred = without(f.deferred, h)
	}
	if h.queueState != inBacklog {
		h.queueState = inBacklog
		f.backlog = append(f.backlog, h)
	}
	w.submitBacklog()
}

// flushDeferred passes to the applier the committed entries that followers have put off applying. It skips each
// replica for which "stays" returns true.
func (w *worker) flushDeferred(stays func(*replicaHandle) bool) {
	f := &w.applyQueue
	f.bytes = 0
	f.deferred = slices.DeleteFunc(f.deferred, func(h *replicaHandle) bool {
		if stays(h) {
			f.bytes += h.unapplied[0].run.Bytes()
			return false
		}
		h.queueState = inBacklog
		f.backlog = append(f.backlog, h)
		return true
	})
	w.submitBacklog()
}

// A follower defers committed entries in order to apply several together. staysDeferred reports whether the deferred
// entries may wait one tick longer.
//
// A membership change must not wait, because Raft starts no election until the change is applied. A replica that gets
// no ticks must not wait either, because its wait would never time out. A replica gets no ticks while the log files
// are full, or before Config.Permit lets it run.
func (w *worker) staysDeferred(h *replicaHandle) bool {
	run := &h.unapplied[0].run
	if w.logs.stuck || !h.permitted || h.raft.Leads() || len(run.Entries) >= smallRunEntries || run.Bytes() >= smallRunBytes {
		return false
	}
	changes := slices.ContainsFunc(run.Entries, func(e *raftpb.Entry) bool { return e.GetType() != raftpb.EntryNormal })
	return !changes && !h.runIsOverdue()
}

// submitBacklog passes waiting work to the applier until the applier's queue is full. All replicas of the worker
// share that queue. They take turns, with one work item each.
func (w *worker) submitBacklog() {
	f := &w.applyQueue
	for len(f.backlog) > 0 {
		at := f.next()
		h := f.backlog[at]
		if !w.applier.tryEnqueue(h.unapplied[0]) {
			return
		}
		f.urgentWasLast = h.isUrgent()
		h.unapplied = slices.Delete(h.unapplied, 0, 1)
		f.backlog = slices.Delete(f.backlog, at, at+1)
		if len(h.unapplied) > 0 {
			f.backlog = append(f.backlog, h)
		} else {
			h.queueState = notQueued
		}
	}
}

// next chooses the replica whose work goes to the applier next, and returns its index in the backlog. Clients wait
// for leaders, and for followers that were asked to sync, so the smallest run of those may jump the line. A quiet
// shard thus passes the many shards of a busy tenant. After it comes the replica that has waited longest, so none starves.
//
// A leader may not jump the line with more than maxUrgentBytes of entries. Otherwise the leaders on a slow store
// would run at full speed, while its followers fell ever further behind.
func (f *applyQueue) next() int {
	if f.urgentWasLast {
		return 0
	}
	at, least := 0, maxUrgentBytes+1
	for i, h := range f.backlog {
		if bytes := h.unapplied[0].run.Bytes(); bytes < least && h.isUrgent() {
			at, least = i, bytes
		}
	}
	return at
}

func (h *replicaHandle) isUrgent() bool { return h.raft.Leads() || h.isAskedFor(&h.unapplied[0]) }

// submitCommitted passes a replica's queued log entries to the applier, even if the applier's queue is full. The
// replica may also have queued a task. That task and all entries behind it stay in h.unapplied.
func (w *worker) submitCommitted(h *replicaHandle) {
	jobs := w.drainQueue(h)
	for len(jobs) > 0 && !jobs[0].isTask() {
		w.applier.enqueue(jobs[0])
		jobs = jobs[1:]
	}
	h.unapplied = jobs
}

// drainQueue removes and returns a replica's entries and tasks that have not been passed to the applier yet.
func (w *worker) drainQueue(h *replicaHandle) []job {
	w.applyQueue.backlog = without(w.applyQueue.backlog, h)
	w.applyQueue.deferred = without(w.applyQueue.deferred, h)
	jobs := h.unapplied
	h.unapplied = nil
	h.queueState = notQueued
	return jobs
}
