package store

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// replicaGarbage is a leader's part in deleting the nodes that no collection refers to (C8).
//
// A write that drops a subtree only stores a garbage record. The leader searches for such records
// and proposes Reclaim for the oldest, one command at a time, so that other writes wait for at most
// one. Like the removal of expired records this goes on although the disk is almost full.
//
// The records are replicated, so none of this state is needed by the next leader. The worker owns it.
type replicaGarbage struct {
	// none is set from a search that found nothing until a run may have left more.
	none bool
	busy bool // a search or a Reclaim is in progress
	// from is the oldest record of the last search. New ones have higher keys, so the next search
	// need not step over the tombstones before it.
	from []byte
	// oldestMs is the shard's time at which that record was written, and behindMs the store's Elapsed
	// since which every search of this leader has found some. Both are zero if there is none.
	oldestMs, behindMs uint64
}

// mayHaveGarbage reports whether the replica leads and has to search or reclaim.
func (h *replicaHandle) mayHaveGarbage() bool {
	return !h.garbage.none && h.level.load() >= level.Collections && h.raft.Leads() && h.end.Load() == nil
}

// workerGarbage reclaims and measures the garbage of the shards that one worker leads.
type workerGarbage struct {
	feature
	// Any goroutine may read these figures.
	ageMs atomic.Uint64 // of the oldest record
	stuck atomic.Uint64 // a shard that is stuck, or zero
}

// reclaim starts a search. It runs at each tick, so that one entry takes much new garbage, and at
// once after a Reclaim that has left some.
func (wg *workerGarbage) reclaim(h *replicaHandle) {
	if h.garbage.busy || !h.mayHaveGarbage() || !wg.worker.eligibility.allowsUpkeep(h) {
		return
	}
	h.garbage.busy = true
	wg.worker.queueJob(job{replica: h, task: findGarbage{h, h.garbage.from}})
}

// findGarbage lists the oldest garbage records. It runs on the applier, so its result reaches the
// worker before the news of any later garbage.
type findGarbage struct {
	replica *replicaHandle
	from    []byte
}

func (j findGarbage) execute(a *applier) bool {
	found := &garbageFound{replica: j.replica}
	if err := found.read(j.replica.machine.View(), j.from); err != nil {
		return a.failReplica(j.replica, "read the garbage of collections", err)
	}
	a.worker.inbox.post(found)
	return true
}

// garbageFound is the result of a search.
type garbageFound struct {
	replica  *replicaHandle
	records  []keys.TreeKey
	oldestMs uint64
}

func (e *garbageFound) read(view engine.View, from []byte) error {
	lower, upper := keys.Garbage.Bounds()
	if from != nil {
		lower = from
	}
	it, err := view.Iterate(lower, upper)
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok && len(e.records) < command.MaxReclaim; ok = it.Next() {
		list, err := keys.ParseGarbage(it.Value())
		if err != nil {
			return err
		}
		if len(it.Key()) != len(keys.TreeKey{}) {
			return fmt.Errorf("the key %q is malformed", it.Key())
		}
		if len(e.records) == 0 {
			e.oldestMs = list.SinceMs
		}
		e.records = append(e.records, keys.TreeKey(it.Key()))
	}
	return it.Err()
}

func (e *garbageFound) handle(w *worker) {
	h, g := e.replica, &e.replica.garbage
	if len(e.records) == 0 || w.replicas[h.shard] != h {
		*g = replicaGarbage{none: true, from: g.from}
		return
	}
	g.from, g.oldestMs = e.records[0][:], e.oldestMs
	if g.behindMs == 0 {
		g.behindMs = max(1, w.store.config.Raft.Elapsed())
	}
	h.raft.Propose(&fsm.Proposal{Command: fsm.Reclaim(e.records), Done: func(p *fsm.Proposal) {
		w.store.metrics.collections.reclaimed.Add(float64(p.Outcome.Deleted))
		applied := p.Failure == nil && p.Outcome.Refusal == 0
		more := int(p.Outcome.Length) < len(e.records) || len(e.records) == command.MaxReclaim
		w.inbox.post(reclaimed{h, applied && more})
	}})
	w.touch(h)
}

// reclaimed ends a Reclaim, applied or not. The next search shows what remains.
type reclaimed struct {
	replica *replicaHandle
	more    bool // it has left some of the garbage that was there
}

func (e reclaimed) handle(w *worker) {
	e.replica.garbage.busy = false
	if e.more && w.replicas[e.replica.shard] == e.replica {
		w.garbage.reclaim(e.replica)
	}
}

// measure runs at each tick.
func (wg *workerGarbage) measure() {
	if wg.worker.ticks%garbageTicks != 0 {
		return
	}
	var oldest, stuck uint64
	elapsed, limit := wg.store.config.Raft.Elapsed(), uint64(garbageStuckAfter.Milliseconds())
	for _, h := range wg.worker.byShard {
		g := &h.garbage
		if g.behindMs == 0 || !h.mayHaveGarbage() {
			g.oldestMs, g.behindMs = 0, 0
			continue
		}
		now := h.raft.Now()
		age := now - min(now, g.oldestMs)
		oldest = max(oldest, age)
		if age >= limit && elapsed >= g.behindMs+limit {
			stuck = uint64(h.shard)
		}
	}
	wg.ageMs.Store(oldest)
	wg.stuck.Store(stuck)
}

func (s *Store) garbageAge() time.Duration {
	var ms uint64
	for _, w := range s.workers {
		ms = max(ms, w.garbage.ageMs.Load())
	}
	return time.Duration(ms) * time.Millisecond
}

// garbageProblem is nil unless a shard is stuck.
func (s *Store) garbageProblem() *pdpb.StoreProblem {
	for _, w := range s.workers {
		if shard := w.garbage.stuck.Load(); shard != 0 {
			return &pdpb.StoreProblem{
				Kind: pdpb.ProblemGarbageStuck,
				What: fmt.Sprintf("shard %d has not freed the disk space of collections that were deleted or trimmed over %.0f minutes ago",
					shard, garbageStuckAfter.Minutes()),
				Todo: "watch miruvor_store_reclaimed_nodes_total: if it rises, wait or delete less at once; if not, check the disks of the shard's stores",
			}
		}
	}
	return nil
}
