package store

import (
	"context"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/store/watchdog"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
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

// record is one write and the event that follows it, if any.
type record struct {
	write func(*recorder, engine.Batch)
	// sync makes the write durable before the event in the field done is posted.
	sync bool
	// isVote makes the write durable only if the policy is SyncAlways. The recorder checks the policy when it
	// writes, because the policy may change after the record is posted.
	isVote bool
	worker *worker
	done   event
}

func (c *recorder) run(ctx context.Context) {
	for c.records.signal.wait(ctx) {
		c.runOnce()
	}
}

// runOnce is one turn of the loop.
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
		sync = sync || r.sync || r.isVote && c.store.Durability.syncsAlways()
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

// voteRecorded releases the messages that waited for a vote's record.
type voteRecorded struct {
	replica *shard.Replica
	hard    raftpb.HardState
}

func (e voteRecorded) handle(w *worker) {
	// A sealed replica does not vote any more (R19).
	if h := w.replicas[e.replica.Identity().Shard]; h != nil && h.raft == e.replica {
		e.replica.VoteRecorded(e.hard, &w.out)
		w.touch(h)
	}
}

// recordSpan writes the range of this worker's segment files to the manifest (R29a). The write is synced only for a
// log on disk, because files in memory do not survive a reboot anyway.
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

// spanWritten reports that the worker's log writes so far are persisted. The new range of segment files may now be
// recorded in the manifest.
type spanWritten struct{ span segment.Span }

func (e spanWritten) handle(w *worker) { w.recordSpan(e.span) }

// spanRecorded reports that the manifest lists the worker's files.
type spanRecorded struct{ span segment.Span }

func (e spanRecorded) handle(w *worker) {
	w.logs.errors.set(removeFiles, w.logs.writer.ConfirmSpan(e.span))
}
