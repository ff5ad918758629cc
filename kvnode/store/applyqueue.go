package store

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// applyQueue holds a worker's jobs until its applier has room, so the worker never blocks.
//
// No client waits for a follower's entries, so they are deferred and joined into one run: consecutive entries that
// are applied together. The entries of a run share the writes of the shard's state and sessions, and short-lived
// sessions are never written. A deferred run is submitted when it is full, when the replica becomes leader, or at the
// next tick. A small run waits longer: until its first entry has been in the log for maxDeferredTicks (R42).
type applyQueue struct {
	backlog []*replicaHandle // replicas whose jobs wait for room in the applier's queue
	// deferred lists the replicas whose committed entries are held back, because no client waits for them.
	deferred      []*replicaHandle
	bytes         int  // an upper bound on the bytes of the entries that are held back
	leaderWasLast bool // the last job came from a leader
}

// queueState says which list of the applyQueue a replica is in.
type queueState int

const (
	notQueued queueState = iota
	inDeferred
	inBacklog
)

// queueJob queues a job behind all earlier jobs of its replica.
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

// runIsOverdue reports whether the first committed entry that the replica holds back has been in the log for
// maxDeferredTicks.
func (h *replicaHandle) runIsOverdue() bool {
	return h.raft.AgeTicks(h.unapplied[0].run.Entries[0].Index) >= maxDeferredTicks
}

// mayDefer reports whether a job may be held back, because it applies a follower's entries that no client waits for.
// A job with a boundary entry (see Run.Boundary) is never held back. Such an entry may end the shard in a split, and
// clients then wait for the child shards to start (S15).
func (h *replicaHandle) mayDefer(j *job) bool {
	return !j.isTask() && len(j.run.Bound) == 0 && !h.raft.Leads() && !j.run.Boundary()
}

// submit stops holding back a replica's jobs, and passes them to the applier as soon as the applier has room.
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

// flushDeferred submits the committed entries that replicas have held back, except for the replicas for which the
// given function returns true.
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

// staysDeferred reports whether applying a replica's committed entries may wait for another tick. A membership change
// must not wait, because Raft starts no election until the change is applied. The entries of a replica that gets no
// ticks must not wait either, because they would never become overdue.
func (w *worker) staysDeferred(h *replicaHandle) bool {
	run := &h.unapplied[0].run
	if w.logs.stuck || !h.permitted || h.raft.Leads() || len(run.Entries) >= smallRunEntries || run.Bytes() >= smallRunBytes {
		return false
	}
	changes := slices.ContainsFunc(run.Entries, func(e raftpb.Entry) bool { return e.Type != raftpb.EntryNormal })
	return !changes && !h.runIsOverdue()
}

// submitBacklog passes jobs to the applier, round-robin over the replicas, until the applier's queue is full. All
// replicas share that queue, so any finished job may make room for any replica.
func (w *worker) submitBacklog() {
	f := &w.applyQueue
	for len(f.backlog) > 0 {
		at := f.next()
		h := f.backlog[at]
		if !w.applier.tryEnqueue(h.unapplied[0]) {
			return
		}
		f.leaderWasLast = h.raft.Leads()
		h.unapplied = slices.Delete(h.unapplied, 0, 1)
		f.backlog = slices.Delete(f.backlog, at, at+1)
		if len(h.unapplied) > 0 {
			f.backlog = append(f.backlog, h)
		} else {
			h.queueState = notQueued
		}
	}
}

// next picks a replica from the backlog. It alternates between a leader, so that clients do not wait for followers to
// catch up, and the replica that has waited longest, so that no replica starves.
//
// A leader with a large job gets no priority. Otherwise a store that applies slowly would answer its own clients at
// full speed, and fall ever further behind in the shards that it follows.
func (f *applyQueue) next() int {
	if f.leaderWasLast {
		return 0
	}
	return max(0, slices.IndexFunc(f.backlog, func(h *replicaHandle) bool {
		return h.raft.Leads() && h.unapplied[0].run.Bytes() <= maxUrgentBytes
	}))
}

// submitCommitted passes a replica's queued entries, up to its first task, to the applier, even if the applier's
// queue is full.
func (w *worker) submitCommitted(h *replicaHandle) {
	jobs := w.drainQueue(h)
	for len(jobs) > 0 && !jobs[0].isTask() {
		w.applier.enqueue(jobs[0])
		jobs = jobs[1:]
	}
	h.unapplied = jobs
}

// drainQueue removes and returns the queued jobs of a replica.
func (w *worker) drainQueue(h *replicaHandle) []job {
	w.applyQueue.backlog = without(w.applyQueue.backlog, h)
	w.applyQueue.deferred = without(w.applyQueue.deferred, h)
	jobs := h.unapplied
	h.unapplied = nil
	h.queueState = notQueued
	return jobs
}
