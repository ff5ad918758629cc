package store

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/process/spare"
	"github.com/miruvor/miruvor/kvnode/iowait"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
)

// responseSyncer holds responses back until the state that they depend on is durable. Under SyncAlways, it holds
// every response that acknowledges or shows an unsynced write (R14). Under the other policies, it holds only the
// responses to the steps of transactions (X22). A response that must also be settled then goes on to its replica's
// [settling]. A follower's reports wait for the same syncs (R98).
//
// One sync covers all responses that were queued before it began. That is because a write is in the engine's
// write-ahead log before any request can see it. Appliers and other requests do not wait for the sync.
//
// In a power failure, shards lose their unsynced writes independently of each other. So each step of a transaction
// must be durable before the router takes the next step. The steps are: each shard prepares, one shard records the
// decision to commit, each shard finishes, and the decision is deleted. A step that changes nothing waits too,
// because it reports the effect of an earlier entry that may not be synced yet.
//
// Steps for which no client waits normally cause no sync. A background TxnFinish waits up to maxBackgroundWaitMs to
// share another sync, such as the periodic one. TxnForget needs no sync.
//
// If further writes are already in a Raft log, the syncer delays a sync briefly to cover them too. The delay saves
// syncs. Clients also get their answers together, so their next requests share messages and entries. The table shows
// the CPU cost of a put with the delay, relative to the cost without it:
//
//	                   64 callers  256 callers  median of
//	AMD EPYC           88%         93%          seven pairs of runs
//	slower Intel Xeon  96%         99%          nine pairs of runs
type responseSyncer struct {
	store *Store
	// held queues the responses that need a sync. The store's limit on unanswered requests bounds it.
	held mailbox[heldResponse]
	// reports shares the signal of "held". Each stems from a leader's request, or from an applied run.
	reports mailbox[syncReport]
	// coming counts the admitted writes that will need a sync, and are neither applied nor failed.
	coming     atomic.Int64
	noneComing signal
	// txnSyncOff is true if the setting txn.sync is off, so that transaction steps need no sync of their own. It is
	// false until the store has received the setting.
	txnSyncOff atomic.Bool
	syncing    inFlightTimer
	disk       *iowait.Detector

	// A response for which no client waits does not trigger a sync at once, because the periodic sync may come first.
	// awaitsTick is true while such responses are held. Each tick then wakes the response syncer to check them.
	awaitsTick atomic.Bool

	// The response syncer's goroutine owns the fields below.
	waiting, spare []heldResponse
	reporting      []syncReport
	envelopes      []transport.Envelope
}

func newResponseSyncer(s *Store) *responseSyncer {
	t := &responseSyncer{store: s, held: newMailbox[heldResponse](), noneComing: newSignal()}
	t.reports.signal = t.held.signal
	return t
}

// SetTxnSync sets whether the store syncs each step of a cross-shard transaction to disk before it answers that step.
func (s *Store) SetTxnSync(on bool) { s.responseSyncer.txnSyncOff.Store(!on) }

// expect counts a write that is about to be proposed, so that the next sync can wait briefly and cover that write
// too.
func (t *responseSyncer) expect() { t.coming.Add(1) }

// arrive undoes one call of "expect", so that syncs no longer wait for that write. It must be called once the write's
// response is sent or queued.
func (t *responseSyncer) arrive() {
	if t.coming.Add(-1) == 0 {
		t.noneComing.notify()
	}
}

// respondToStep sends the response to an applied step of a transaction, once the step is durable.
func (t *responseSyncer) respondToStep(r *Request, response *kvpb.Response) {
	if t.store.Durability.rules.Load().allLogsOnDisk || t.txnSyncOff.Load() || !request.NeedsSync(r.Call) {
		r.respond(response)
		return
	}
	h, _ := r.hold(response)
	t.sendWhenDurable(&h)
}

// sendWhenDurable sends a response at once, unless it may depend on a write that is not synced or not settled.
func (t *responseSyncer) sendWhenDurable(h *heldResponse) {
	switch r := h.request; {
	// A TxnForget needs no sync at all, because losing it is harmless. It only deletes the commit record of a finished
	// transaction. If a power failure brings the record back, a router sends TxnForget again (X9).
	case h.response.GetTxnForget() != nil:
		r.send(h.response)
	case h.needs.reached():
		h.requestSyncs()
		h.sendWhenSettled()
	case r.Call.GetTxnFinish().GetBackground():
		h.dueMs = t.store.config.Raft.Elapsed() + maxBackgroundWaitMs
		t.held.post(*h)
	default:
		h.requestSyncs()
		t.held.post(*h)
	}
}

// tick wakes the response syncer if it holds responses whose sync has been put off. By now, the periodic sync may
// have made their writes durable, or their deadline for a sync may have passed.
func (t *responseSyncer) tick() {
	if t.awaitsTick.Load() {
		t.held.signal.notify()
	}
}

func (t *responseSyncer) run(ctx context.Context) {
	limit := time.NewTimer(maxGather)
	defer limit.Stop()
	for t.held.signal.wait(ctx) {
		if t.coming.Load() > 0 {
			limit.Reset(t.gatherLimit())
			t.gather(limit.C)
			limit.Stop()
		}
		t.runOnce()
	}
}

// gatherLimit returns how long a sync may wait for writes in flight, so that they can share the sync.
//
// Under a steady load some write is always in flight, so each sync waits for the full limit. On a fast disk, a fixed
// wait could take several times as long as the sync itself. So under SyncAlways the limit is at most twice the
// average duration of a sync.
func (t *responseSyncer) gatherLimit() time.Duration {
	if !t.store.Durability.syncsAlways() {
		return maxGather
	}
	return min(maxGather, 2*time.Duration(t.store.syncs.micros.Load())*time.Microsecond)
}

// gather delays a sync until the writes in flight have been applied or have failed, so that one sync covers them all.
// It returns early if the given timer fires.
func (t *responseSyncer) gather(limit <-chan time.Time) {
	for t.coming.Load() > 0 {
		select {
		case <-t.noneComing:
		case <-limit:
			return
		}
	}
}

// runOnce sends the held responses whose writes are already durable. If one of the remaining responses has reached
// its deadline, runOnce syncs the engine, and sends them all.
func (t *responseSyncer) runOnce() { t.respondBy(t.store.config.Raft.Elapsed()) }

// flush syncs for all waiting responses, and sends those that are settled. It is called at shutdown, after the response
// syncer's goroutine has ended.
func (t *responseSyncer) flush() { t.respondBy(math.MaxUint64) }

// respondBy passes on the waiting responses whose writes are durable. If a report needs a sync, or the deadline (dueMs)
// of any other response is at or before nowMs, respondBy syncs and passes on the rest too.
func (t *responseSyncer) respondBy(nowMs uint64) {
	t.spare, t.reporting = t.held.drain(t.spare), t.reports.drain(t.reporting)
	t.waiting = sendSynced(append(t.waiting, t.spare...))
	clear(t.spare) // Drop the references, so that an idle store does not keep the responses in memory.
	switch {
	case !slices.ContainsFunc(t.waiting, func(h heldResponse) bool { return h.dueMs <= nowMs }) &&
		!slices.ContainsFunc(t.reporting, func(r syncReport) bool { return !r.needs.reached() }):
		t.sendReports(t.reporting)
	case t.sync():
		t.sendReports(t.reporting)
		for i := range t.waiting {
			t.waiting[i].sendWhenSettled()
		}
		t.waiting = spare.Reset(t.waiting)
	default:
		abandonAtStop(t.waiting)
		t.waiting = nil
	}
	t.awaitsTick.Store(len(t.waiting) > 0)
}

// sendSynced passes on the responses whose writes are already durable, and returns the others. Even a newly queued
// response may be ready. A sync that covers its write may have finished while the response was in the queue.
func sendSynced(held []heldResponse) []heldResponse {
	waiting := held[:0]
	for i := range held {
		if h := &held[i]; h.needs.reached() {
			h.sendWhenSettled()
		} else {
			waiting = append(waiting, *h)
		}
	}
	clear(held[len(waiting):])
	return waiting
}

// sync makes all committed batches durable, by committing an empty batch with a sync. That costs one fsync.
// Engine.Sync would cost two, because it also syncs a marker file for detecting lost data at the next start (R39).
func (t *responseSyncer) sync() bool {
	s := t.store
	if s.faulted.Load() {
		return false
	}
	b := s.config.Engine.NewBatch()
	defer b.Release()
	covered := committedBatches(s.appliers)
	var err error
	t.syncing.begin()
	t.disk.Measure(func() { err = s.config.Engine.Commit(b, true) })
	took := t.syncing.end()
	if err != nil {
		s.fault("sync the state before it responds", err)
		return false
	}
	markSynced(s.appliers, covered)
	s.metrics.responseSyncs.Inc()
	if s.Durability.syncsAlways() {
		s.syncs.observe(took)
	} else {
		s.metrics.txns.syncs.Inc()
	}
	return true
}

// abandonAtStop fails held requests because the sync that they wait for will never happen.
func abandonAtStop(held []heldResponse) {
	for i := range held {
		held[i].abandon(kvpb.Reason_REASON_SHUTTING_DOWN)
	}
}

// close fails the requests whose responses still wait for a sync. It is called after the response syncer's goroutine
// has ended.
func (t *responseSyncer) close() { abandonAtStop(slices.Concat(t.waiting, t.held.drain(nil))) }
