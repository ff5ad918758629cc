package store

import (
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/write"
)

// drain makes a leader refuse to prepare new transactions, so that the shard soon has no prepared transaction (X11).
// A split needs such a moment to end the shard, and a backup to take its snapshot. Without a drain, that moment would
// never come under load.
//
// Safety does not depend on the drain. A TxnPrepare from an earlier leader may still be in the log, so splits and
// backups check the applied state again.
type drain struct {
	replica *replicaHandle
	done    func(*kvpb.ErrorDetail) // done reports the drain's result. It is nil once it has been called.
}

// drains holds one replica's drains, the periods in which it refuses to prepare transactions. Drains that overlap
// share one deadline, MaxDrain after the first of them began.
type drains struct {
	open []*drain
	// beganMs is when the first of the open drains began. restMs is the earliest time at which the next drain may
	// begin. Both are on the store's monotonic clock.
	beganMs, restMs uint64
	// active is set while the field open is not empty. The applier reads this flag.
	active atomic.Bool
}

// workerDrains begins and ends drains, the periods in which a leader refuses to prepare transactions, for one
// worker's replicas.
type workerDrains struct{ feature }

// begin starts a drain: the replica refuses TxnPrepare until the caller calls workerDrains.end, but for at most
// MaxDrain.
//
// The callback done is called once, perhaps before begin returns. It receives nil when the shard has no prepared
// transaction left, and otherwise the reason why the drain failed. If a prepared transaction is the reason, the
// refusal carries that transaction's lock, which a router can resolve (X7).
func (wd *workerDrains) begin(h *replicaHandle, done func(*kvpb.ErrorDetail)) *drain {
	d, all := &drain{replica: h, done: done}, &h.txns.drains
	wd.review(h)
	if refusal := wd.check(h); refusal != nil {
		d.complete(refusal)
		return d
	}
	if len(all.open) == 0 {
		all.beganMs = wd.store.config.Raft.Elapsed()
		all.active.Store(true)
	}
	all.open = append(all.open, d)
	wd.review(h)
	wd.worker.touch(h)
	return d
}

// check refuses to begin a drain, a pause in preparing transactions, that is unlikely to succeed or comes too soon
// after the previous drain.
func (wd *workerDrains) check(h *replicaHandle) *kvpb.ErrorDetail {
	if d := h.raft.CheckLeading(); d != nil {
		return d
	}
	// A transaction that has been prepared for this long will not finish soon, because the shard that decides it is
	// probably down.
	if oldest := h.oldestPart(); oldest != nil && oldest.PreparedMs+uint64(wd.store.config.AbandonedAfter.Milliseconds()) <= h.raft.Now() {
		return h.lockedBy(oldest)
	}
	all, now := &h.txns.drains, wd.store.config.Raft.Elapsed()
	if len(all.open) == 0 && now < all.restMs {
		return busy(h.shard, uint32(all.restMs-now), "shard %v has just held back transactions for a split or a backup", h.shard)
	}
	return nil
}

// end lets the shard prepare transactions again, unless another drain is open. It does not call d.done.
func (wd *workerDrains) end(d *drain) {
	if d == nil {
		return
	}
	all := &d.replica.txns.drains
	at := slices.Index(all.open, d)
	if at < 0 {
		return
	}
	all.open = slices.Delete(all.open, at, at+1)
	if len(all.open) == 0 {
		endedMs := min(wd.store.config.Raft.Elapsed(), wd.deadline(d.replica))
		all.restMs = endedMs + restFactor*(endedMs-all.beganMs)
		all.active.Store(false)
	}
}

func (wd *workerDrains) deadline(h *replicaHandle) uint64 {
	return h.txns.drains.beganMs + uint64(wd.store.config.MaxDrain.Milliseconds())
}

// draining reports whether the replica refuses to prepare new transactions.
func (wd *workerDrains) draining(h *replicaHandle) bool {
	return len(h.txns.drains.open) > 0 && wd.store.config.Raft.Elapsed() < wd.deadline(h)
}

// drained reports whether the shard has no prepared transaction, and this leader has no TxnPrepare in flight. The
// order of the two checks matters, because the applier publishes a transaction's locks before it decrements
// h.txns.preparing.
func (h *replicaHandle) drained() bool { return h.txns.preparing.Load() == 0 && !h.locks.Locked() }

// review reports success to the replica's open drains once no transaction is prepared. It fails them if their
// deadline has passed.
func (wd *workerDrains) review(h *replicaHandle) {
	switch all := &h.txns.drains; {
	case len(all.open) == 0:
	case !wd.draining(h):
		wd.fail(h, h.notDrained())
	case h.drained():
		// Iterate over a copy, because a drain's callback may remove the drain from the list.
		for _, d := range slices.Clone(all.open) {
			d.complete(nil)
		}
	}
}

func (wd *workerDrains) fail(h *replicaHandle, why *kvpb.ErrorDetail) {
	for _, d := range slices.Clone(h.txns.drains.open) {
		wd.end(d)
		d.complete(why)
	}
}

func (d *drain) complete(refusal *kvpb.ErrorDetail) {
	if done := d.done; done != nil {
		d.done = nil
		done(refusal)
	}
}

func (h *replicaHandle) notDrained() *kvpb.ErrorDetail {
	if oldest := h.oldestPart(); oldest != nil {
		return h.lockedBy(oldest)
	}
	return busy(h.shard, 100, "shard %v has not completed its open transactions in time", h.shard)
}

func (h *replicaHandle) lockedBy(part *fsm.Part) *kvpb.ErrorDetail {
	return write.LockedError(fsm.Blocker{Part: part, Hash: part.Hash}.Lock(), h.raft.Now(), h.shard)
}

// prepareEnded counts a TxnPrepare that was applied or has failed.
func (s *Store) prepareEnded(h *replicaHandle) {
	if h.txns.preparing.Add(-1) == 0 && h.txns.drains.active.Load() {
		s.workerOf(h.shard).inbox.post(preparesEnded{h})
	}
}

// preparesEnded tells the worker that no TxnPrepare is in flight any more, so that it checks the replica's drains
// again. The worker's last check may have run after the TxnPrepare was applied, but before the counter
// replicaTxns.preparing was decremented.
type preparesEnded struct{ replica *replicaHandle }

func (e preparesEnded) handle(w *worker) {
	if w.replicas[e.replica.shard] == e.replica {
		w.touch(e.replica)
	}
}
