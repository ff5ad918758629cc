package store

import (
	"sync/atomic"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/fsm"
)

// replicaTxns is a replica's part in transactions over shards (docs/internals/transactions.md).
//
// A part is the share of a transaction that one shard prepares. The state machine stores parts, locks and
// decisions, and publishes them as fsm.Txns. The store adds what depends on a clock, on memory or on leadership,
// and so cannot be in the log:
//
//	txn.go            which steps are admitted
//	response_sync.go  their responses wait until they are durable
//	txn_locks.go      other requests wait for locks
//	txn_drain.go      a shard stops taking parts, for a split or a backup
//	txn_reads.go      reads of many keys that need no lock; the list of open transactions
//	txn_report.go     abandoned transactions go to routers, figures to the driver and the metrics
//
// None of it is needed after a restart or on another replica. Only a leader has waiting requests
// or a drain. The worker reviews both after each Ready of the replica, which follows every applied
// run, every tick and the end of a leadership.
type replicaTxns struct {
	// Owned by the worker.
	queues []*lockQueue   // one for each prepared transaction that requests wait for
	held   map[string]int // held counts, for each key, the unanswered writes that have met a lock.
	drains drains
	// ending is set while the leader waits for prepared transactions to finish, so that it can propose EndShard.
	ending bool
	// partBytes is what the replica has added to Store.partBytes.
	partBytes int64
	// announced counts the transactions that were announced to routers as abandoned, so that each announcement
	// continues where the last one ended.
	announced uint32

	// preparing counts the TxnPrepare requests that are admitted and have neither been applied nor failed.
	preparing atomic.Int32
	// The store's reports to the placement driver read these counters.
	waiters              atomic.Int32
	conflicts, lockWaits atomic.Uint64
}

// waiting reports whether workerTxns.review may have work.
func (t *replicaTxns) waiting() bool { return len(t.queues) > 0 || len(t.drains.open) > 0 }

// workerTxns admits the steps of transactions. Its state is in the replicaTxns of each replica.
type workerTxns struct{ feature }

// review resumes the requests whose wait for a lock is over, and advances the drains (waits for all prepared
// transactions to finish). If the replica no longer leads, it refuses them all.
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

// countParts updates this replica's share of Store.partBytes, the memory of prepared transactions.
func (wt *workerTxns) countParts(h *replicaHandle) {
	if h.txns.partBytes != 0 || h.locks.Locked() {
		wt.setPartBytes(h, int64(h.locks.Counts().PartBytes))
	}
}

func (wt *workerTxns) setPartBytes(h *replicaHandle, bytes int64) {
	wt.store.partBytes.Add(bytes - h.txns.partBytes)
	h.txns.partBytes = bytes
}

// isStep reports whether a write is a step of a transaction over shards: prepare, decide, finish, abort or
// forget (X2). The request must have a proposal.
func (r *Request) isStep() bool { return r.proposal.Command.Step != nil }

// admitStep is the last check before a step of a transaction is proposed. If it returns nil, the caller must propose
// the step.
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

// checkTimeLimit refuses a transaction whose time limit has passed or is far ahead. The shard that decides a
// transaction must remember an abort until that limit (X1).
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

// checkNewPart refuses a TxnPrepare while other work has priority, or memory is short.
func (wt *workerTxns) checkNewPart(h *replicaHandle, c *command.Command) *kvpb.ErrorDetail {
	s := wt.store
	switch limit := s.config.MaxInFlightBytes / 4; {
	case s.partBytes.Load() > limit: // prepared transactions stay in memory until they are finished (X3)
		s.metrics.txns.refusedForMemory.Inc()
		return busy(h.shard, 50, "open transactions take more than %d MiB on store %v, its maximum", limit>>20, s.config.Store)
	// A split or a backup is waiting for a moment at which no transaction is prepared (X11).
	case wt.worker.drains.draining(h):
		s.metrics.txns.refusedForDrain.Inc()
		return busy(h.shard, 10, "shard %v takes no new transactions for a moment, because of a split or a backup", h.shard)
	case h.txns.holdsKeyOf(c): // new locks must not starve a write that already waits (X6)
		s.metrics.txns.refusedForWrite.Inc()
		return busy(h.shard, 1, "an earlier write waits for a key of the transaction in shard %v", h.shard)
	}
	return nil
}

// stepDone answers a step of a transaction. A step that meets a lock does not wait for that lock, because its own
// transaction may hold locks in other shards (X3).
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
	// No later step relies on a refused step, so its response needs no more syncing than that of an ordinary write.
	if p.Outcome.Refusal != 0 {
		r.respond(response)
		return
	}
	s.responseSyncer.respondToStep(r, response)
}

// lockOf returns the lock that a command has met, or nil.
func lockOf(out *effect.Outcome) *effect.Lock {
	if out.Step == nil {
		return nil
	}
	return out.Step.Lock
}
