package store

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// leaderRecord lets a router in this process read from a leader without going through the worker. Only its atomic
// fields change.
//
// The record can serve reads only while its read lease holds. The replica ends that lease before anything in the
// record becomes outdated, and before the replica leaves its worker.
type leaderRecord struct {
	replica *replicaHandle
	lease   *shard.Lease
	term    uint64
	view    cachedView
	locks   *fsm.Txns

	// holders is a reference count: one for the worker, and one for each read in progress. The view is released when
	// the count reaches zero (R33).
	holders atomic.Int64
	// used says that a router has read through this leaderRecord since the last tick.
	used atomic.Bool
}

// tryRetain takes a reference to the record, which keeps r.view readable. It returns false if the last reference has
// already been released.
func (r *leaderRecord) tryRetain() bool {
	for n := r.holders.Load(); n > 0; n = r.holders.Load() {
		if r.holders.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}

func (r *leaderRecord) release() {
	if r.holders.Add(-1) == 0 {
		r.view.Release()
	}
}

// cachedView is a view that fails instead of reading from the disk.
type cachedView struct{ engine.View }

// GetMany reads keys from the engine's memory, and fails if that would need the disk. It implements engine.View.
func (v *cachedView) GetMany(keys [][]byte, found func(int, []byte, bool)) error {
	return v.GetCached(keys, found)
}

// Iterate always fails, because an iterator might read from the disk. It implements engine.View.
func (*cachedView) Iterate(_, _ []byte) (engine.Iterator, error) { return nil, engine.ErrNotCached }

// leaderRecords lists the leaders from which a router in this process can read directly.
//
// A leader's first read still goes through the worker, which adds the leader to the list. The leader's read lease is
// renewed as long as direct reads arrive. When the lease ends, the leader is removed, so an idle shard costs nothing.
type leaderRecords struct {
	// byShard maps an ident.ShardID to its *leaderRecord. A lookup takes no lock.
	byShard sync.Map
	// byWorker lists, for each worker, the replicas that have a leaderRecord. Each worker accesses only its own list.
	byWorker [][]*replicaHandle
}

func (t *leaderRecords) find(id ident.ShardID) *leaderRecord {
	found, _ := t.byShard.Load(id)
	record, _ := found.(*leaderRecord)
	return record
}

// publish creates a leaderRecord. It does nothing if the replica cannot get a read lease, or already has a record. A
// record with an ended lease stays until the next tick.
//
// publish runs on the worker, which must then call w.touch to collect the replica's Raft output.
func (t *leaderRecords) publish(w *worker, h *replicaHandle) {
	if h.leader != nil {
		return
	}
	lease, term := h.raft.KeepLease()
	if lease == nil {
		return
	}
	h.view.Retain()
	h.leader = &leaderRecord{replica: h, lease: lease, term: term, view: cachedView{h.view}, locks: h.locks}
	h.leader.holders.Store(1)
	t.byShard.Store(h.shard, h.leader)
	t.byWorker[w.index] = append(t.byWorker[w.index], h)
}

// tick renews the read leases of the worker's leaders that have served a LocalRead since the last tick. It removes
// each leaderRecord whose lease has ended.
func (t *leaderRecords) tick(w *worker) {
	if len(t.byWorker[w.index]) == 0 {
		return
	}
	now := w.store.config.Boottime()
	t.byWorker[w.index] = slices.DeleteFunc(t.byWorker[w.index], func(h *replicaHandle) bool {
		if w.replicas[h.shard] != h || !h.leader.lease.Holds(now) {
			t.withdraw(h)
			return true
		}
		if h.leader.used.Swap(false) {
			h.raft.KeepLease()
			w.touch(h)
		}
		return false
	})
}

func (t *leaderRecords) withdraw(h *replicaHandle) {
	// Delete only this replica's record. A newer replica of the same shard may have replaced it in the map.
	t.byShard.CompareAndDelete(h.shard, h.leader)
	h.leader.release()
	h.leader = nil
}

func (t *leaderRecords) close() {
	for _, h := range slices.Concat(t.byWorker...) {
		t.withdraw(h)
	}
	clear(t.byWorker)
}
