package store

import "slices"

// applyQueue holds a worker's jobs until its applier has room, so the worker never blocks.
//
// No client waits for a follower's runs. They are deferred until they fill a batch, until the
// next tick, or until the replica leads. Runs of a shard in one batch share the writes of its
// state and sessions, and short-lived sessions are never written.
type applyQueue struct {
	backlog       []*replicaHandle // replicas whose jobs wait for room
	deferred      []*replicaHandle // replicas whose runs no client waits for
	bytes         int              // deferred since the last flush
	leaderWasLast bool             // the last job came from a leader
}

const (
	maxDeferredRuns  = 64        // per replica
	maxDeferredBytes = 1 << 20   // per worker
	maxUrgentBytes   = 256 << 10 // of a run that may pass others
)

// queueState is the list of the applyQueue that a replica is in.
type queueState int

const (
	notQueued queueState = iota
	inDeferred
	inBacklog
)

// queueJob queues a job behind all earlier jobs of its replica.
func (w *worker) queueJob(j job) {
	h, f := j.replica, &w.applyQueue
	h.unapplied = append(h.unapplied, j)
	if h.queueState == notQueued {
		h.queueState = inDeferred
		f.deferred = append(f.deferred, h)
	}
	switch {
	case h.queueState == inBacklog:
	case h.mayDefer(&j) && len(h.unapplied) < maxDeferredRuns:
		f.bytes += j.run.Bytes()
		if f.bytes >= maxDeferredBytes {
			w.flushDeferred()
		}
		return
	default:
		f.deferred = without(f.deferred, h)
		h.queueState = inBacklog
		f.backlog = append(f.backlog, h)
	}
	w.submitBacklog()
}

// mayDefer reports whether a job is a follower's run that no client waits for. They do wait for
// the end of a shard, with which its children begin (S15).
func (h *replicaHandle) mayDefer(j *job) bool {
	return !j.isTask() && len(j.run.Bound) == 0 && !h.raft.Leads() && !j.run.Boundary()
}

// flushDeferred moves all deferred runs to the backlog.
func (w *worker) flushDeferred() {
	f := &w.applyQueue
	for _, h := range f.deferred {
		h.queueState = inBacklog
	}
	f.backlog = append(f.backlog, f.deferred...)
	f.deferred = slices.Delete(f.deferred, 0, len(f.deferred))
	f.bytes = 0
	w.submitBacklog()
}

// submitBacklog passes jobs to the applier, round-robin, until it is full. Any applied run may
// make room for any replica.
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

// next picks a replica from the backlog. It alternates between a leader, so that clients do
// not wait for followers to catch up, and the oldest, so that none starves.
//
// Large runs wait their turn. Otherwise a store that applies slowly would answer its own clients
// at full speed, and fall ever further behind in the shards that it follows.
func (f *applyQueue) next() int {
	if f.leaderWasLast {
		return 0
	}
	return max(0, slices.IndexFunc(f.backlog, func(h *replicaHandle) bool {
		return h.raft.Leads() && h.unapplied[0].run.Bytes() <= maxUrgentBytes
	}))
}

// submitCommitted passes a replica's runs up to its first task to the applier, full or not.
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
