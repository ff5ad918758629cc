package store

import (
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/write"
)

// drain is a period in which a leader refuses to prepare new transactions (X11). Splits and backups need a moment at
// which the shard has no prepared transaction. A busy shard would never have such a moment without a drain.
//
// Safety does not depend on the drain. A TxnPrepare from an earlier leader may still be in the log, so splits and
// backups check the applied state again.
type drain struct {
	replica *replicaHandle
	// done is called with nil when all prepared transactions have finished, or with the reason why waiting for them
	// has failed. The field is nil after that call.
	done func(*kvpb.ErrorDetail)
}

// drains holds one replica's drains. During a drain, the replica refuses new transactions, so that the prepared ones
// finish before a split or backup. Overlapping drains share one deadline: MaxDrain after the first of them began.
type drains struct {
	open []*drain
	// beganMs is when the replica began to hold back new transactions. restMs is the earliest time at which it may
	// begin to do so again. Both are on the store's monotonic clock.
	beganMs, restMs uint64
	// active is set while any drain is open. It is atomic because the applier reads it.
	active atomic.Bool
}

// workerDrains manages the drains of one worker's replicas.
type workerDrains struct{ feature }

// begin makes the replica refuse new TxnPrepare requests, so that its prepared transactions drain away. This lasts
// until workerDrains.end is called, but at most for MaxDrain.
//
// The callback is called once, perhaps before begin returns. It receives nil when no prepared transaction is left,
// and otherwise the reason for the failure. If the reason is a transaction that does not finish, the error carries
// that transaction's lock, so that a router can resolve it (X7).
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
	wd.worker.touchUnlessIdle(h)
	return d
}

// check decides whether the replica may begin a drain. It returns a refusal if the prepared transactions are unlikely
// to finish soon. It also refuses if the last drain was too recent.
func (wd *workerDrains) check(h *replicaHandle) *kvpb.ErrorDetail {
	if d := h.raft.CheckLeading(); d != nil {
		return d
	}
	// Refuse to start a drain if a transaction has been prepared for AbandonedAfter or longer. The drain would wait
	// for that transaction in vain, because the shard that decides its outcome is probably down.
	if oldest := h.oldestPart(); oldest != nil && oldest.PreparedMs+uint64(wd.store.config.AbandonedAfter.Milliseconds()) <= h.raft.Now() {
		return h.lockedBy(oldest)
	}
	all, now := &h.txns.drains, wd.store.config.Raft.Elapsed()
	if len(all.open) == 0 && now < all.restMs {
		return busy(h.shard, uint32(all.restMs-now), "shard %v has just held back transactions for a split or a backup", h.shard)
	}
	return nil
}

// end finishes the drain d. The shard accepts transactions again once all its drains have ended. This method does not
// run the drain's completion callback.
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

// drained reports whether the shard has no prepared transaction and no TxnPrepare in flight.
//
// The order of the two checks matters. Applying a TxnPrepare first takes the locks, and then decrements "preparing".
// If the locks were checked first, a TxnPrepare applied between the two checks would be missed.
func (h *replicaHandle) drained() bool { return h.txns.preparing.Load() == 0 && !h.locks.Locked() }

// review notifies the splits and backups that wait for the replica's prepared transactions to finish. It reports
// success once no transaction is prepared, and failure if the deadline has passed.
func (wd *workerDrains) review(h *replicaHandle) {
	switch all := &h.txns.drains; {
	case len(all.open) == 0:
	case !wd.draining(h):
		wd.fail(h, h.notDrained())
	case h.drained():
		// Iterate over a copy, because d.complete runs a callback that may remove d from the list.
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

// prepareEnded records that a TxnPrepare was applied or has failed. If no other TxnPrepare is in flight, and a split
// or backup is waiting for that moment, it notifies the worker.
func (s *Store) prepareEnded(h *replicaHandle) {
	if h.txns.preparing.Add(-1) == 0 && h.txns.drains.active.Load() {
		s.workerOf(h.shard).inbox.post(preparesEnded{h})
	}
}

// preparesEnded is the event that tells a worker that a replica's last TxnPrepare in flight has finished. A split or
// backup may be waiting for this moment. The usual notice of applied entries is not enough, because it can arrive
// while the TxnPrepare still counts as in flight.
type preparesEnded struct{ replica *replicaHandle }

func (e preparesEnded) handle(w *worker) {
	if w.replicas[e.replica.shard] == e.replica {
		w.touch(e.replica)
	}
}
