package store

import (
	"context"

	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/store/watchdog"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// recorder is the loop that writes the store's own records, such as votes, to the engine. It commits one batch per
// turn, and then notifies the workers with events.
type recorder struct {
	store   *Store
	records mailbox[record]
	step    watchdog.Step

	// The recorder's goroutine owns the fields below.
	manifest segment.Manifest
	spare    []record
}

// record is a queued write of the store's own metadata, such as a Raft vote. If "done" is set, that event is posted
// to the worker after the write.
type record struct {
	write func(*recorder, engine.Batch)
	// sync says that the write must be durable before the worker is told of it.
	sync bool
	// isVote marks the write of a Raft vote. A vote is synced only under SyncAlways. The policy may change while the
	// write is queued, so the caller cannot simply set "sync" in advance.
	isVote bool
	worker *worker
	done   event
}

func (c *recorder) run(ctx context.Context) {
	for c.records.signal.wait(ctx) {
		c.runOnce()
	}
}

// runOnce writes the store's queued metadata in one batch, and then notifies the workers.
func (c *recorder) runOnce() {
	c.changeDurability()
	records := c.records.drain(c.spare)
	c.spare = records
	if len(records) == 0 || c.store.faulted.Load() {
		return
	}
	c.step.Begin()
	defer c.step.End()
	b := c.store.config.Engine.NewBatch()
	defer b.Release()
	sync := false
	for _, r := range records {
		r.write(c, b)
		sync = sync || r.sync || (r.isVote && c.store.Durability.syncsAlways())
	}
	if err := c.store.config.Engine.Commit(b, sync); err != nil {
		c.store.fault("write local records", err)
		return
	}
	for _, r := range records {
		if r.done != nil {
			r.worker.inbox.post(r.done)
		}
	}
}

func (c *recorder) changeDurability() {
	c.step.Begin()
	defer c.step.End()
	if err := c.store.Durability.applyPending(); err != nil {
		c.store.fault("change its durability", err)
	}
}

// recordVote persists a vote before it is sent (R4).
func (w *worker) recordVote(v shard.Vote) {
	id := v.Replica.Identity()
	h := w.replicas[id.Shard]
	h.maxVote = max(h.maxVote, v.HardState.Term)
	vote := h.vote(v.HardState)
	w.store.recorder.records.post(record{
		worker: w,
		done:   voteRecorded{replica: v.Replica, hard: v.HardState},
		isVote: true,
		write: func(_ *recorder, b engine.Batch) {
			localspace.PutVote(b, id.Shard, vote)
		},
	})
}

// voteRecorded tells the worker that a Raft vote has been saved in the engine. The messages that waited for this may
// now be sent.
type voteRecorded struct {
	replica *shard.Replica
	hard    raftmsg.HardState
}

func (e voteRecorded) handle(w *worker) {
	// Drop the vote if its replica no longer runs. A sealed replica must not vote any more (R19).
	if h := w.replicas[e.replica.Identity().Shard]; h != nil && h.raft == e.replica {
		e.replica.VoteRecorded(e.hard, &w.out)
		w.touch(h)
	}
}

// recordSpan saves the worker's span, which says which segment files are in use, in the store's manifest of Raft log
// files (R29a). The write is synced only if the log is on disk. Files in memory do not survive a reboot anyway.
func (w *worker) recordSpan(span segment.Span) {
	w.store.recorder.records.post(record{
		worker: w,
		done:   spanRecorded{span},
		sync:   w.logs.disk,
		write: func(c *recorder, b engine.Batch) {
			c.manifest.Sequences[w.index] = span
			localspace.PutManifest(b, c.manifest)
		},
	})
}

// spanWritten is the event that tells a worker to save its new span. The event is handled only after the worker's
// preceding log writes are persisted.
type spanWritten struct{ span segment.Span }

func (e spanWritten) handle(w *worker) { w.recordSpan(e.span) }

// spanRecorded tells the worker that its span has been saved in the store's list of valid Raft log files.
type spanRecorded struct{ span segment.Span }

func (e spanRecorded) handle(w *worker) {
	w.logs.errors.set(removeFiles, w.logs.writer.ConfirmSpan(e.span))
}
