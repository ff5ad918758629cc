package store

import (
	"context"

	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/shard"
)

// A Raft log in memory counts as persisted once it is written. A log on disk must also be synced (R31). A worker
// never waits for that sync, but leaves it to a goroutine, the log syncer. One sync covers the writes of all earlier
// turns. Afterwards the worker handles the events that waited for the sync.
//
// Before each sync, the syncer lets the network goroutines send the queued Raft messages. A leader and its followers
// can then sync at the same time. On a store with one core, the sync would otherwise keep those goroutines from
// running.

type logSyncer struct {
	store  *Store
	worker *worker
	jobs   mailbox[*logSync]
	// syncing measures how long the current sync has taken since the worker requested it.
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

// runOnce performs the requested syncs of the Raft log, and tells the worker when each is done.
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

// whenPersisted handles the event once everything written to the Raft log so far is persisted.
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

// replies holds Raft responses that may be sent only once the log is persisted.
type replies []shard.Reply

func (e replies) handle(w *worker) {
	for _, reply := range e {
		// Drop the reply if its replica no longer runs. A sealed replica must acknowledge nothing more (R19).
		if h := w.replicas[reply.Replica.Identity().Shard]; h != nil && h.raft == reply.Replica {
			reply.Replica.Persisted(reply, &w.out)
			w.touch(h)
		}
	}
}

// releaseReplies delivers this turn's Raft replies, such as acknowledgements of entries, once the log is persisted. A
// log in memory is already persisted. If the log is on disk, the replies wait for the next sync.
func (w *worker) releaseReplies() {
	switch {
	case len(w.out.Replies) == 0:
	case w.logs.disk:
		w.whenPersisted(append(replies(nil), w.out.Replies...))
	default:
		replies(w.out.Replies).handle(w)
	}
}
