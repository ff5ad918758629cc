package store

import (
	"context"

	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/shard"
)

// A log in memory counts as persisted when its frames are written, and a log on disk when they are synced (R31). A
// worker never waits for the disk. Its log syncer runs the sync, and the worker then handles the events that waited
// for the sync. One sync covers all earlier turns.
//
// Queued messages leave before the sync begins, so that a leader and its followers sync at the same time. The syncer
// waits for that explicitly, because a sync holds its Go processor. On a store with one core, the sending goroutines
// would otherwise run only after the sync.

// logSyncer syncs a worker's log.
type logSyncer struct {
	store  *Store
	worker *worker
	jobs   mailbox[*logSync]
	// syncing times the current sync, from the moment when the worker requests it.
	syncing inFlightTimer
}

// logSync is a sync in progress and the events that wait for it. A worker has at most one.
type logSync struct {
	pending   *segment.PendingSync
	afterSync []event
}

func (ls *logSyncer) run(ctx context.Context) {
	for ls.jobs.signal.wait(ctx) {
		ls.runOnce()
	}
}

// runOnce is one turn of the loop.
func (ls *logSyncer) runOnce() {
	for _, job := range ls.jobs.drain(nil) {
		ls.store.config.Network.AwaitSenders()
		if err := job.pending.Sync(); err != nil {
			ls.store.fault("sync the log", err)
			return
		}
		ls.store.syncs.observe(ls.syncing.end())
		ls.worker.inbox.post(job)
	}
}

// handle marks the log persisted up to where it was when the sync began.
func (e *logSync) handle(w *worker) {
	w.logs.writer.MarkSynced(e.pending)
	w.logs.syncing = false
	for _, each := range e.afterSync {
		each.handle(w)
	}
}

// whenPersisted handles the event once all log frames written so far are persisted.
func (w *worker) whenPersisted(e event) {
	if !w.logs.disk {
		e.handle(w)
		return
	}
	w.logs.afterSync = append(w.logs.afterSync, e)
}

// startLogSync starts a sync of the log if an event is waiting for it, unless a sync is already in progress.
func (w *worker) startLogSync() {
	if len(w.logs.afterSync) == 0 || w.logs.syncing {
		return
	}
	w.logSyncer.syncing.begin()
	w.logSyncer.jobs.post(&logSync{w.logs.writer.PendingSync(), w.logs.afterSync})
	w.logs.afterSync = nil
	w.logs.syncing = true
}

// replies are the Raft responses that require a persisted log.
type replies []shard.Reply

func (e replies) handle(w *worker) {
	for _, reply := range e {
		// A sealed replica acknowledges nothing more (R19).
		if h := w.replicas[reply.Replica.Identity().Shard]; h != nil && h.raft == reply.Replica {
			reply.Replica.Persisted(reply, &w.out)
			w.touch(h)
		}
	}
}

// releaseReplies hands the collected Raft responses back to their replicas once the log is persisted.
func (w *worker) releaseReplies() {
	switch {
	case len(w.out.Replies) == 0:
	case w.logs.disk:
		w.whenPersisted(append(replies(nil), w.out.Replies...))
	default:
		replies(w.out.Replies).handle(w)
	}
}
