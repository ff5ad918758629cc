package store

import (
	"sync/atomic"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/fsm"
)

// replicaTxns is a replica's in-memory state for cross-shard transactions (docs/internals/transactions.md).
//
// A part is the share of a transaction that one shard prepares. The state machine stores parts, locks and commit
// decisions, and publishes them as fsm.Txns. The store adds what depends on a clock, on memory or on leadership, and
// so cannot be in the log:
//
//	txn.go            which steps are admitted
//	response_sync.go  their responses wait until they are durable
//	txn_locks.go      other requests wait for locks
//	txn_drain.go      a shard stops taking parts, for a split or a backup
//	txn_reads.go      reads of many keys that need no lock; the list of open transactions
//	txn_report.go     abandoned transactions go to routers, figures to the driver and the metrics
//
// None of this state is needed after a restart or on another replica. Only a leader has waiting requests or a pause
// in taking parts. The worker checks both after each Raft Ready of the replica. A Ready follows whenever entries are
// applied, a tick passes, or the replica stops leading.
type replicaTxns struct {
	// Owned by the worker.
	// queues holds the requests that are blocked by locks, with one queue for each blocking transaction.
	queues []*lockQueue
	// held counts, for each key, the writes that were blocked by a lock and are not answered yet. New transactions
	// may not lock these keys, so that those writes do not starve.
	held   map[string]int
	drains drains
	// ending is true while a split waits for the shard's prepared transactions to finish. Once they have finished,
	// the leader ends the shard by proposing EndShard, and the two new shards take over.
	ending bool
	// partBytes is the memory of this replica's prepared transactions, as included in the total Store.partBytes.
	partBytes int64
	// A leader regularly announces some of its long-unfinished transactions to a router, which completes them.
	// "announced" counts the transactions announced so far. It serves as the offset for the next announcement, so
	// that every transaction gets its turn.
	announced uint32

	// preparing counts the TxnPrepare requests that are admitted and have neither been applied nor failed.
	preparing atomic.Int32
	// These statistics go to the placement driver. "waiters" is the number of requests now waiting for a lock, and
	// lockWaits counts all such waits. "conflicts" counts how often a transaction ran into another transaction's
	// lock.
	waiters              atomic.Int32
	conflicts, lockWaits atomic.Uint64
}

// waiting reports whether a request waits for a lock, or a split or backup is holding back new transactions.
func (t *replicaTxns) waiting() bool { return len(t.queues) > 0 || len(t.drains.open) > 0 }

// workerTxns decides whether a step of a cross-shard transaction, such as TxnPrepare, may be proposed. Its state is
// in the replicaTxns of each replica.
type workerTxns struct{ feature }

// review resumes the requests whose wait for a lock is over. It also checks on the splits and backups that wait for
// all prepared transactions to finish. If the replica no longer leads, both kinds of wait fail.
func (wt *workerTxns) review(h *replicaHandle) {
	if d := h.raft.CheckLeading(); d != nil {
		wt.refuseWaiting(h, d)
		return
	}
	wt.worker.locks.reviewQueues(h)
	wt.worker.drains.review(h)
}

func (wt *workerTxns) refuseWaiting(h *replicaHandle, why *kvpb.ErrorDetail) {
	wt.worker.locks.refuseQueues(h, why)
	wt.worker.drains.fail(h, why)
}

// closeReplica is called when a replica is removed from its worker. It refuses the replica's waiting requests, and
// stops counting the memory of the replica's prepared transactions.
func (wt *workerTxns) closeReplica(h *replicaHandle, why *kvpb.ErrorDetail) {
	wt.refuseWaiting(h, why)
	wt.setPartBytes(h, 0)
}

// countParts measures the memory of this replica's prepared transactions, and updates the store's total
// (Store.partBytes).
func (wt *workerTxns) countParts(h *replicaHandle) {
	if h.txns.partBytes != 0 || h.locks.Locked() {
		wt.setPartBytes(h, int64(h.locks.Counts().PartBytes))
	}
}

func (wt *workerTxns) setPartBytes(h *replicaHandle, bytes int64) {
	wt.store.partBytes.Add(bytes - h.txns.partBytes)
	h.txns.partBytes = bytes
}

// isStep reports whether a write is a step of a cross-shard transaction: prepare, decide, finish, abort or forget
// (X2). The request must have a proposal.
func (r *Request) isStep() bool { return r.proposal.Command.Step != nil }

// admitStep is the last check before a step of a transaction, such as TxnPrepare, is proposed. If it returns nil, the
// step already counts as in flight, so the caller must propose it.
func (wt *workerTxns) admitStep(h *replicaHandle, r *Request) *kvpb.ErrorDetail {
	c := &r.proposal.Command
	if d := h.checkStepHashes(c); d != nil {
		return d
	}
	if d := h.raft.CheckLeading(); d != nil {
		return d
	}
	if c.Kind == command.TxnPrepare || c.Kind == command.TxnDecide {
		if d := wt.checkTimeLimit(h, c.Step.Limit); d != nil {
			return d
		}
	}
	if c.Kind == command.TxnPrepare {
		if d := wt.checkNewPart(h, c); d != nil {
			return d
		}
		h.txns.preparing.Add(1)
	}
	wt.store.responseSyncer.expect()
	r.proposal.Done = stepDone
	return nil
}

// checkTimeLimit refuses a transaction whose time limit has passed or is far ahead. A distant limit would be costly,
// because the shard that decides a transaction must remember an abort until that limit (X1).
func (wt *workerTxns) checkTimeLimit(h *replicaHandle, limitMs uint64) *kvpb.ErrorDetail {
	now := h.raft.Now()
	if now < limitMs && limitMs <= now+command.MaxTxnAhead {
		return nil
	}
	d := refused(kvpb.Reason_REASON_CLOCK_SKEW, h.shard,
		"the time limit of the transaction is %d, and it is %d now on store %v: compare the clocks", limitMs, now, wt.store.config.Store)
	d.NowMs = now
	return d
}

// checkNewPart decides whether this shard may prepare its part of a new transaction. It returns a refusal if memory
// is short. It also refuses if the new locks would delay a waiting split, backup or write.
func (wt *workerTxns) checkNewPart(h *replicaHandle, c *command.Command) *kvpb.ErrorDetail {
	s := wt.store
	switch limit := s.config.MaxInFlightBytes / 4; {
	// Refuse if prepared transactions already use too much memory. They keep it until they are finished (X3).
	case s.partBytes.Load() > limit:
		s.metrics.txns.refusedForMemory.Inc()
		return busy(h.shard, 50, "open transactions take more than %d MiB on store %v, its maximum", limit>>20, s.config.Store)
	// Refuse if a split or a backup is waiting for a moment at which no transaction is prepared (X11).
	case wt.worker.drains.draining(h):
		s.metrics.txns.refusedForDrain.Inc()
		return busy(h.shard, 10, "shard %v takes no new transactions for a moment, because of a split or a backup", h.shard)
	// Refuse if an earlier write is waiting for one of the keys. Otherwise new locks could starve that write (X6).
	case h.txns.holdsKeyOf(c):
		s.metrics.txns.refusedForWrite.Inc()
		return busy(h.shard, 1, "an earlier write waits for a key of the transaction in shard %v", h.shard)
	}
	return nil
}

// stepDone sends the response to a step of a transaction, such as TxnPrepare. If another transaction's lock has
// blocked the step, the response reports the conflict at once. Waiting for the lock could deadlock, because the
// step's own transaction may hold locks in other shards (X3).
func stepDone(p *fsm.Proposal) {
	r := p.Owner.(*Request)
	s, h := r.store, r.replica
	defer s.responseSyncer.arrive()
	if p.Command.Kind == command.TxnPrepare {
		s.prepareEnded(h)
	}
	if p.Failure != nil {
		r.refuse(p.Failure)
		return
	}
	if lockOf(&p.Outcome) != nil {
		h.txns.conflicts.Add(1)
		s.metrics.txns.conflicts.Inc()
	}
	response := responseOf(r, &p.Command, &p.Outcome)
	// A successful step of a transaction may need a disk sync before its response, because later steps rely on it.
	// Nothing relies on a refused step, so answer that like an ordinary write.
	if p.Outcome.Refusal != 0 {
		r.respond(response)
		return
	}
	s.responseSyncer.respondToStep(r, response)
}

// lockOf returns the transaction lock that has blocked a command, or nil.
func lockOf(out *effect.Outcome) *effect.Lock {
	if out.Step == nil {
		return nil
	}
	return out.Step.Lock
}
