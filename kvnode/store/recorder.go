package store

import (
	"context"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
)

// recorder writes what workers want recorded in the local space, one batch per
// turn, and answers with events.
type recorder struct {
	store   *Store
	records mailbox[record]

	// Owned by the loop.
	vouch segment.Vouch
	spare []record
}

// record is one thing to write and whom to tell.
type record struct {
	write func(*recorder, engine.Batch)
	// sync asks that it outlives the machine before done happens.
	sync   bool
	worker *worker
	done   event
}

func (c *recorder) run(ctx context.Context) {
	for c.records.bell.wait(ctx) {
		c.turn()
	}
}

// turn is the whole body of the loop.
func (c *recorder) turn() {
	records := c.records.drain(c.spare)
	c.spare = records
	if len(records) == 0 || c.store.faulted.Load() {
		return
	}
	b := c.store.config.Engine.NewBatch()
	defer b.Release()
	sync := false
	for _, r := range records {
		r.write(c, b)
		sync = sync || r.sync
	}
	if err := c.store.config.Engine.Commit(b, sync); err != nil {
		c.store.fault("write local records", err)
		return
	}
	for _, r := range records {
		r.worker.inbox.post(r.done)
	}
}

// recordVote asks for a vote to be kept before it leaves (R4).
func (w *worker) recordVote(v shard.Vote) {
	id := v.Replica.Identity()
	h := w.replicas[id.Shard]
	h.maxVote = max(h.maxVote, v.HardState.Term)
	vote := h.vote(v.HardState)
	w.store.recorder.records.post(record{
		worker: w,
		done:   voteRecorded{replica: v.Replica, hard: v.HardState},
		sync:   w.store.config.Sync == SyncAlways,
		write: func(_ *recorder, b engine.Batch) {
			putVote(b, id.Shard, vote)
		},
	})
}

// voteRecorded releases what waited for a vote's record.
type voteRecorded struct {
	replica *shard.Replica
	hard    raftpb.HardState
}

func (e voteRecorded) happen(w *worker) {
	// A sealed replica does not vote any more (R19).
	if h := w.replicas[e.replica.Identity().Shard]; h != nil && h.replica == e.replica {
		e.replica.VoteRecorded(e.hard, &w.out)
		w.touch(h)
	}
}

// recordSpan asks that the store's record of its segments says what this
// worker's files are now (R29a). Memory does not outlive the machine, so
// neither must the record; of files on a disk it must.
func (w *worker) recordSpan(span segment.Span) {
	w.store.recorder.records.post(record{
		worker: w,
		done:   spanVouched{span},
		sync:   w.logs.disk,
		write: func(c *recorder, b engine.Batch) {
			c.vouch.Sequences[w.index] = span
			putVouch(b, c.vouch)
		},
	})
}

// spanWritten says that all is kept that the span needs.
type spanWritten struct{ span segment.Span }

func (e spanWritten) happen(w *worker) { w.recordSpan(e.span) }

// spanVouched tells a worker that its files are recorded.
type spanVouched struct{ span segment.Span }

func (e spanVouched) happen(w *worker) { w.logs.errors.set(removeFiles, w.logs.writer.Vouched(e.span)) }

func putVouch(b engine.Batch, v segment.Vouch) { b.Put(engine.Local, segmentsKey, v.Append(nil)) }
