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

// leaderRecord holds the part of a leader's state that a local read needs. Only its atomic fields change.
//
// An outdated record is harmless, because its lease has ended. A replica ends its lease before it gets another term,
// view or table of locks, and before it is removed from its worker.
type leaderRecord struct {
	replica *replicaHandle
	lease   *shard.Lease
	term    uint64
	view    cachedView
	locks   *fsm.Txns

	// holders is a reference count: one for the worker, and one for each read in progress. The view is released when
	// the count reaches zero (R33).
	holders atomic.Int64
	// used says that a read was served since the last tick.
	used atomic.Bool
}

// tryRetain fails if the view has been released.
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

// GetMany implements engine.View.
func (v *cachedView) GetMany(keys [][]byte, found func(int, []byte, bool)) error {
	return v.GetCached(keys, found)
}

// Iterate implements engine.View.
func (*cachedView) Iterate(_, _ []byte) (engine.Iterator, error) { return nil, engine.ErrNotCached }

// leaderRecords has a record for each leader that is serving reads. A read that goes through the worker creates the
// record. Local reads keep the leader's lease renewed, and the record is removed when the lease has ended. So an idle
// shard costs nothing.
type leaderRecords struct {
	// byShard maps an ident.ShardID to its *leaderRecord. A lookup takes no lock.
	byShard sync.Map
	// byWorker lists the replicas that have a record. Each worker owns its element.
	byWorker [][]*replicaHandle
}

func (t *leaderRecords) find(id ident.ShardID) *leaderRecord {
	found, _ := t.byShard.Load(id)
	record, _ := found.(*leaderRecord)
	return record
}

// publish makes a leader with a lease available to local reads. It runs on the worker, which must call w.touch for
// the replica afterwards. If the record of an earlier lease still exists, that record stays until the next tick.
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

// tick renews the worker's leases that are in use, and removes the records whose leases have ended.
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
	t.byShard.CompareAndDelete(h.shard, h.leader) // a newer handle of the shard may have published its own record
	h.leader.release()
	h.leader = nil
}

func (t *leaderRecords) close() {
	for _, h := range slices.Concat(t.byWorker...) {
		t.withdraw(h)
	}
	clear(t.byWorker)
}
