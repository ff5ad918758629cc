package store

import (
	"cmp"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/fsm"
)

// replicaTxns is a replica's in-memory state for cross-shard transactions (docs/internals/transactions.md).
//
// The state machine stores parts, locks and commit decisions, and publishes them as fsm.Txns. Some decisions depend on
// a clock, on free memory or on leadership, so they cannot go through the log. The store makes them in these files:
//
//	txn.go            which steps are admitted
//	response_sync.go  their responses wait until they are durable
//	txn_locks.go      other requests wait for locks
//	txn_precedence.go transactions that a lock has aborted go first
//	txn_flush.go      a flush deletes in many entries
//	txn_drain.go      a shard stops taking parts, for a split or a backup
//	txn_reads.go      reads of many keys that need no lock; the list of open transactions
//	txn_report.go     abandoned transactions go to routers, figures to the driver and the metrics
//
// None of this state is needed after a restart or on another replica. After each Raft Ready, the worker checks
// whether a waiting request, split or backup can go on. A Ready follows whenever entries are applied, a tick passes,
// or the replica stops leading.
type replicaTxns struct {
	// Owned by the worker.
	// queues holds the requests that are blocked by locks, with one queue for each blocking transaction.
	queues []*lockQueue
	// held maps each key to the number of unanswered writes that have had to wait for a lock. New transactions may
	// not lock these keys, so that the writes do not starve.
	held        map[string]int
	precedences precedences
	drains      drains
	// ending is true while a split waits for the shard's prepared transactions to finish. Once they have finished,
	// the leader ends the shard by proposing EndShard, and the two new shards take over.
	ending bool
	// partBytes is the memory of this replica's prepared transactions, as included in the total Store.partBytes.
	// wideBytes is the same for Store.wideBytes.
	partBytes, wideBytes int64
	// A leader regularly sends a router a batch of long-unfinished transactions to complete. "announced" counts the
	// transactions sent so far. The next batch starts at this offset in the shard's list of transactions, so that
	// none is left out.
	announced uint32

	// preparing counts the TxnPrepare requests that are admitted and have neither been applied nor failed.
	preparing atomic.Int32
	// These statistics go to the placement driver. "waiters" is the number of requests now waiting for a lock, and
	// lockWaits counts all such waits. "conflicts" counts how often a transaction ran into another transaction's
	// lock.
	waiters              atomic.Int32
	conflicts, lockWaits atomic.Uint64
	// contestedKey is the start of the key at whose lock the last of those happened.
	contestedKey atomic.Pointer[[]byte]

	freezeShares freezeShares
}

// waiting reports whether a request waits for a lock, or a split or backup is holding back new transactions.
func (t *replicaTxns) waiting() bool { return len(t.queues) > 0 || len(t.drains.open) > 0 }

// workerTxns decides whether a step of a cross-shard transaction may be proposed. Its state is in the replicaTxns of
// each replica.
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
	wt.setPartBytes(h, fsm.TxnCounts{})
}

// countParts measures the memory of this replica's prepared transactions, and updates the store's total
// (Store.partBytes).
func (wt *workerTxns) countParts(h *replicaHandle) {
	if h.txns.partBytes != 0 || h.locks.Locked() {
		wt.setPartBytes(h, h.locks.Counts())
	}
}

func (wt *workerTxns) setPartBytes(h *replicaHandle, counts fsm.TxnCounts) {
	all, wide := int64(counts.PartBytes), int64(counts.WideBytes)
	wt.store.partBytes.Add(all - h.txns.partBytes)
	wt.store.wideBytes.Add(wide - h.txns.wideBytes)
	h.txns.partBytes, h.txns.wideBytes = all, wide
}

// isStep reports whether a write is a step of a cross-shard transaction: prepare, decide, finish, abort or forget
// (X2). The request must have a proposal.
func (r *Request) isStep() bool { return r.proposal.Command.Step != nil }

// admitStep checks whether a step of a transaction may be proposed. On success it counts the step as in flight. The
// caller must then propose the step, or that count would never drop.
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
		if d := wt.checkNewPart(h, c, r.beganUs()); d != nil {
			if key := h.txns.heldKeyOf(c); key != nil { // The write that holds it waits for a lock.
				r.noteWait(0, &kvpb.Wait{Cause: kvpb.Wait_CAUSE_LOCK, Key: key})
			}
			return d
		}
		h.txns.preparing.Add(1)
	}
	h.txns.precedences.noteStep(c, r.beganUs(), r.Call.GetTxnFinish().GetBackground())
	wt.store.responseSyncer.expect()
	r.proposal.Done = stepDone
	return nil
}

// checkTimeLimit refuses a transaction whose time limit is in the past or too far in the future. A distant limit is
// costly, because an aborted transaction must be remembered until its limit has passed (X1).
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

// checkNewPart decides whether this shard may prepare its part of a new transaction. It refuses if memory is short.
// It also refuses if the transaction would delay a split, backup or write that is already waiting for locks to be
// released.
func (wt *workerTxns) checkNewPart(h *replicaHandle, c *command.Command, beganUs uint64) *kvpb.ErrorDetail {
	s := wt.store
	if d := s.checkPartMemory(h, c.Step.ID); d != nil {
		s.metrics.txns.refusedForMemory.Inc()
		return d
	}
	switch {
	// Refuse if a split or a backup is waiting for a moment at which no transaction is prepared (X11).
	case wt.worker.drains.draining(h):
		s.metrics.txns.refusedForDrain.Inc()
		return busy(h.shard, 10, "shard %v takes no new transactions for a moment, because of a split or a backup", h.shard)
	// Refuse if a snapshot is waiting for a moment at which no key of its range is locked (B29).
	case h.cuts.RefusesPrepare(c):
		s.metrics.txns.refusedForDrain.Inc()
		return busy(h.shard, 5, "shard %v takes no new transactions on these keys for a moment, because of a snapshot", h.shard)
	// A flush repeats its TxnPrepare while it holds its lock, so the waiting writes may be waiting for that one (X62).
	case c.IsFlush():
	// Refuse if an earlier write is waiting for one of the keys. Otherwise new locks could starve that write (X6, X40).
	case h.txns.heldKeyOf(c) != nil, h.txns.precedences.precede(c, beganUs, s.config.Raft.Elapsed()):
		s.metrics.txns.refusedForWrite.Inc()
		return busy(h.shard, 1, "an earlier write waits for a key of the transaction in shard %v", h.shard)
	}
	if key := h.txns.precedences.reservedKey(c, beganUs); key != nil && !c.IsFlush() {
		s.metrics.txns.refusedForWrite.Inc()
		return h.refuseReserved(key)
	}
	return nil
}

// checkPartMemory refuses a part if prepared transactions already use too much memory. They keep it until they are
// finished (X3). Wide ones have a bound of their own, so that they crowd out no others (X52).
func (s *Store) checkPartMemory(h *replicaHandle, id command.TxnID) *kvpb.ErrorDetail {
	used, limit := s.partBytes.Load()-s.wideBytes.Load(), s.config.MaxInFlightBytes/4
	if id.IsWide() {
		used, limit = s.wideBytes.Load(), piecedMemoryFactor*s.config.MaxInFlightBytes
	}
	switch {
	case used <= limit:
		return nil
	case id.IsWide() && s.bytesOfAttempt(id) > limit:
		return refusal.AtLimit(redislimit.Memory, h.shard,
			"the commit needs %d bytes of memory or more, and store %v has %d for one; nothing was written: write less at once, or raise the stores' --memory",
			used, s.config.Store, limit)
	}
	return busy(h.shard, 50, "open transactions take more than %d MiB on store %v, its maximum", limit>>20, s.config.Store)
}

// bytesOfAttempt returns the memory that the parts of one attempt take in all replicas.
func (s *Store) bytesOfAttempt(id command.TxnID) (bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.replicas {
		if l.running == nil {
			continue
		}
		if part := l.running.locks.Part(id); part != nil {
			bytes += int64(part.Bytes())
		}
	}
	return bytes
}

// stepDone sends the response to a step of a transaction. If another transaction's lock has blocked the step, the
// response reports the conflict at once. Waiting for the lock could deadlock, because the step's own transaction may
// hold locks in other shards (X3).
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
	if p.Command.Kind == command.TxnFinish && p.Outcome.Refusal == effect.EntryBudgetExceeded {
		s.workerOf(r.shard()).inbox.post(stepEnded{h, p, finishUnfinished{r}})
		return
	}
	if lock := lockOf(&p.Outcome); lock != nil {
		h.txns.noteContested(lock.Key)
		h.txns.conflicts.Add(1)
		s.metrics.txns.conflicts.Inc()
	}
	r.reportPrecedence()
	response := responseOf(r, &p.Command, &p.Outcome)
	if lock := cmp.Or(response.GetError().GetLock(), response.GetTxnDecide().GetLock()); lock != nil {
		lock.HomesMove = h.homesMove()
	}
	// If this step of the transaction was refused, respond as for an ordinary write. Only a successful step may have
	// to wait for a disk sync, because later steps rely on it.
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
