package store

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// newQueueWorker returns a worker whose applier does not run.
func newQueueWorker() *worker {
	return &worker{applier: &applier{jobs: newMailbox[job](), batchBytes: 1 << 20}}
}

// submitted drains the applier's queue and returns the replica of each job.
func submitted(w *worker) (by []*replicaHandle) {
	for _, j := range w.applier.jobs.drain(nil) {
		by = append(by, j.replica)
	}
	return by
}

// follower is a replica with the test in the place of its leader.
type follower struct {
	*replicaHandle
	last uint64
}

func newFollower(t *testing.T) *follower {
	id, at := ident.NewPeerID(1, 1, 1), raftlog.Position{Index: 1, Term: 1}
	conf := fsm.Configuration{ConfState: raftmsg.ConfState{Voters: []uint64{uint64(id), uint64(ident.NewPeerID(2, 1, 1))}}}
	r, err := shard.NewReplica(shard.Identity{Shard: 1, Generation: 1, Peer: id}, raftlog.New(1, 1, id, at, conf.ConfState, 1), at, conf, 1, false,
		shard.Config{Clock: func() uint64 { return 1 }, RunBytes: 4 * smallRunBytes})
	if err != nil {
		t.Fatal(err)
	}
	return &follower{&replicaHandle{raft: r, permitted: true}, at.Index}
}

// appendEntry adds an entry to the log, and returns the job for when it is committed.
func (f *follower) appendEntry(e *raftpb.Entry) job {
	f.last++
	e.Index, e.Term = new(f.last), new(uint64(1))
	f.raft.Step(1, raftmsg.Message{
		Type: raftpb.MsgApp, From: uint64(ident.NewPeerID(2, 1, 1)), To: uint64(f.raft.Identity().Peer),
		Term: 1, LogTerm: 1, Index: f.last - 1, Entries: []*raftpb.Entry{e},
	})
	f.raft.Ready(&shard.Outbox{})
	return job{replica: f.replicaHandle, run: shard.Apply{Replica: f.raft, Run: fsm.Run{Entries: []*raftpb.Entry{e}}}}
}

func (f *follower) run(bytes int) job {
	return f.appendEntry(raftmsg.Entry{Data: make([]byte, bytes)}.Raft())
}

// ticksUntilSubmitted passes ticks until the applier gets a job.
func (f *follower) ticksUntilSubmitted(w *worker) (ticks int) {
	for ; len(submitted(w)) == 0 && ticks < 2*maxDeferredTicks; ticks++ {
		f.raft.Tick()
		w.flushDeferred(w.staysDeferred)
	}
	return ticks
}

func awaitedRun(h *replicaHandle) job {
	return job{replica: h, run: shard.Apply{Run: fsm.Run{Bound: []fsm.Bound{{Index: 1}}}}}
}

func TestFollowerEntriesAreJoinedUpToALimit(t *testing.T) {
	w, h, other := newQueueWorker(), newFollower(t), newFollower(t)
	w.queueJob(other.run(1))
	for range maxDeferredEntries - 1 {
		w.queueJob(h.run(1))
	}
	if by := submitted(w); len(by) > 0 {
		t.Fatalf("%d runs were not deferred", len(by))
	}
	w.queueJob(h.run(1))
	if jobs := w.applier.jobs.drain(nil); len(jobs) != 1 || len(jobs[0].run.Entries) != maxDeferredEntries {
		t.Errorf("the applier got %+v, want one full run", jobs)
	}
	w.queueJob(other.run(4 * smallRunBytes))
	if by := submitted(w); !slices.Equal(by, []*replicaHandle{other.replicaHandle, other.replicaHandle}) {
		t.Errorf("the applier got %d runs, want two that are too large to join", len(by))
	}
	if len(w.applyQueue.deferred) > 0 || h.queueState != notQueued || other.queueState != notQueued {
		t.Errorf("%d runs are left, %v, %v", len(w.applyQueue.deferred), h.queueState, other.queueState)
	}
}

func TestFollowerAppliesAnEntryWithinItsBound(t *testing.T) {
	for name, c := range map[string]struct {
		queue func(*worker, *follower)
		ticks int
	}{
		"small": {func(w *worker, f *follower) { w.queueJob(f.run(1)) }, 2}, // the 100 ms of the guarantees
		"committed late": {func(w *worker, f *follower) {
			j := f.run(1)
			f.raft.Tick()
			w.queueJob(j)
			w.queueJob(f.run(1))
		}, maxDeferredTicks - 1},
		"committed at the bound": {func(w *worker, f *follower) {
			j := f.run(1)
			for range maxDeferredTicks {
				f.raft.Tick()
			}
			w.queueJob(j)
		}, 0},
		"large": {func(w *worker, f *follower) { w.queueJob(f.run(smallRunBytes)) }, 1},
		"long": {func(w *worker, f *follower) {
			for range smallRunEntries {
				w.queueJob(f.run(1))
			}
		}, 1},
		"change of members": {func(w *worker, f *follower) {
			w.queueJob(f.appendEntry(raftmsg.Entry{Type: raftpb.EntryConfChangeV2}.Raft()))
		}, 1},
		"stuck log": {func(w *worker, f *follower) {
			w.queueJob(f.run(1))
			w.logs.stuck = true
		}, 1},
		"retired": {func(w *worker, f *follower) {
			w.queueJob(f.run(1))
			f.raft.Retire(nil)
		}, 1},
	} {
		w, f := newQueueWorker(), newFollower(t)
		c.queue(w, f)
		if ticks := f.ticksUntilSubmitted(w); ticks != c.ticks {
			t.Errorf("%s: the run waited %d ticks, want %d", name, ticks, c.ticks)
		}
	}
}

// An awaited job is submitted at once, after the earlier runs of its replica only.
func TestAwaitedJobFlushesEarlierRuns(t *testing.T) {
	w, h, other := newQueueWorker(), newFollower(t), newFollower(t)
	w.queueJob(other.run(1))
	w.queueJob(h.run(1))
	w.queueJob(awaitedRun(h.replicaHandle))
	jobs := w.applier.jobs.drain(nil)
	if len(jobs) != 2 || jobs[0].replica != h.replicaHandle || len(jobs[0].run.Bound) > 0 || jobs[1].replica != h.replicaHandle {
		t.Fatalf("%d runs came, in this order: %+v", len(jobs), jobs)
	}
	w.queueJob(job{replica: other.replicaHandle, task: installSnapshot{}})
	if by := submitted(w); !slices.Equal(by, []*replicaHandle{other.replicaHandle, other.replicaHandle}) {
		t.Errorf("a state to switch to brought %d jobs", len(by))
	}
}

func TestDrainQueueLeavesNothingToApply(t *testing.T) {
	w, h := newQueueWorker(), newFollower(t)
	w.queueJob(h.run(1))
	if jobs := w.drainQueue(h.replicaHandle); len(jobs) != 1 || h.queueState != notQueued {
		t.Fatalf("%d runs were taken away; its place is %v", len(jobs), h.queueState)
	}
	if ticks := h.ticksUntilSubmitted(w); ticks <= maxDeferredTicks {
		t.Errorf("a run came all the same, after %d ticks", ticks)
	}
}

// A client's writes are committed while two followers have much to catch up with.
func TestClientsDoNotWaitUntilFollowersHaveCaughtUp(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		leader := &replicaHandle{raft: newSingleStore(t, 1, 66<<20, 1<<20).workers[0].byShard[0].raft}
		w, one, two := newQueueWorker(), newFollower(t), newFollower(t)
		w.applier.queued.Store(int64(maxQueuedBatches*w.applier.batchBytes) + 1)
		const behind = 8
		for range behind {
			w.queueJob(one.run(4 * smallRunBytes))
			w.queueJob(two.run(4 * smallRunBytes))
		}
		for range 3 {
			w.queueJob(awaitedRun(leader))
		}
		if by := submitted(w); len(by) > 0 {
			t.Fatalf("%d runs came though there was no room", len(by))
		}
		w.applier.queued.Store(0)
		w.submitBacklog()
		first := []*replicaHandle{leader, one.replicaHandle, leader, two.replicaHandle, leader, one.replicaHandle}
		if by := submitted(w); len(by) != 2*behind+3 || !slices.Equal(by[:6], first) {
			t.Errorf("%d runs came, and not the client's first, in turns with the others", len(by))
		}
	})
}
