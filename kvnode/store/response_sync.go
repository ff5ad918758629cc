package store

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/process/spare"
	"github.com/miruvor/miruvor/kvnode/iowait"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
)

// responseSyncer holds responses until the state that they depend on is durable. With SyncAlways these are all
// responses that acknowledge or show an unsynced write (R14). With the other policies they are the responses to the
// steps of transactions (X22).
//
// One sync covers the responses of all workers that were queued before the sync began, because the engine logs a
// batch before anything can read the batch. Appliers and other requests do not wait for the sync.
//
// In a power failure, shards lose their unsynced writes independently of each other. So each step of a transaction
// must be durable before the router takes the next step. The prepared parts must be durable before the decision, the
// decision before a part is finished, and the finished parts before the decision is forgotten. A step that changes
// nothing waits too, because it reports the effect of an earlier entry that may not be synced yet.
//
// The steps for which no client waits cause no sync. The response to a background TxnFinish waits for a sync that has
// another cause, such as a read of its keys, the next write or the state syncer. TxnForget needs no sync.
//
// A sync is put off briefly while a log holds further writes that will also need a sync. That saves syncs, and the
// clients' next requests then share messages and entries. With 64 and 256 callers, this reduces the CPU of a put to
// 0.88 and 0.93 on an AMD EPYC, and to 0.96 and 0.99 on a slower Intel Xeon (medians of seven and of nine pairs of
// runs). A lone write never waits.
type responseSyncer struct {
	store *Store
	// held queues the responses that need a sync. The store's limit on unanswered requests bounds it.
	held mailbox[heldResponse]
	// coming counts the admitted writes that will need a sync, and are neither applied nor failed.
	coming     atomic.Int64
	noneComing signal
	// txnSyncOff is true if the setting txn.sync is off. A store that has not received the setting yet syncs.
	txnSyncOff atomic.Bool
	syncing    inFlightTimer
	disk       *iowait.Detector

	// awaitsTick is set while some responses wait for a sync that they do not trigger themselves. Each tick then
	// wakes the response syncer to check these responses.
	awaitsTick atomic.Bool

	// The response syncer's goroutine owns the fields below.
	waiting, spare []heldResponse
}

// heldResponse is a response that waits for a sync.
type heldResponse struct {
	request  *Request
	response *kvpb.Response
	needs    syncPoint
	// dueMs is the time, on the store's monotonic clock, at which the response stops waiting for other syncs and
	// triggers its own. It is zero, which means at once, if a client waits for the response.
	dueMs uint64
}

func newResponseSyncer(s *Store) *responseSyncer {
	return &responseSyncer{store: s, held: newMailbox[heldResponse](), noneComing: newSignal()}
}

// SetTxnSync says whether the steps of transactions over shards are synced before their responses.
func (s *Store) SetTxnSync(on bool) { s.responseSyncer.txnSyncOff.Store(!on) }

// expect announces a write that is about to be proposed.
func (t *responseSyncer) expect() { t.coming.Add(1) }

// arrive ends the wait for a write that was announced with the method expect. It must be called once the write's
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
	t.sendWhenSynced(r, response)
}

// sendWhenSynced sends a response at once, unless it may depend on a write that is not synced.
func (t *responseSyncer) sendWhenSynced(r *Request, response *kvpb.Response) {
	needs := r.syncPoint()
	// TxnForget needs no sync. If a power failure brings the deleted decision back, the shard lists the transaction
	// as abandoned, and a router sends TxnForget again (X9).
	if needs.reached() || response.GetTxnForget() != nil {
		r.send(response)
		return
	}
	h := heldResponse{request: r, response: response, needs: needs}
	if r.Call.GetTxnFinish().GetBackground() {
		h.dueMs = t.store.config.Raft.Elapsed() + maxBackgroundWaitMs
	}
	t.held.post(h)
}

// tick wakes the response syncer if responses are waiting. A periodic sync may have covered them, or their time to
// wait may be over.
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

// gatherLimit is how long a sync may wait for writes that are proposed but not yet applied. Under SyncAlways the
// limit is at most the duration of two average syncs. With a steady load there are always such writes, and a fixed
// limit would multiply the latency on a fast disk.
func (t *responseSyncer) gatherLimit() time.Duration {
	if !t.store.Durability.syncsAlways() {
		return maxGather
	}
	return min(maxGather, 2*time.Duration(t.store.syncs.micros.Load())*time.Microsecond)
}

// gather waits until all announced writes have been applied or have failed, or until the given timer fires.
func (t *responseSyncer) gather(limit <-chan time.Time) {
	for t.coming.Load() > 0 {
		select {
		case <-t.noneComing:
		case <-limit:
			return
		}
	}
}

// runOnce is one turn of the loop.
func (t *responseSyncer) runOnce() { t.respondBy(t.store.config.Raft.Elapsed()) }

// flush syncs and sends all waiting responses. It is called after the loop has ended.
func (t *responseSyncer) flush() { t.respondBy(math.MaxUint64) }

// respondBy syncs if any response is due at the given time, and sends all responses that are then durable.
func (t *responseSyncer) respondBy(nowMs uint64) {
	t.spare = t.held.drain(t.spare)
	t.waiting = sendSynced(append(t.waiting, t.spare...))
	clear(t.spare) // an idle store must not keep the responses in memory
	if slices.ContainsFunc(t.waiting, func(h heldResponse) bool { return h.dueMs <= nowMs }) {
		t.syncAndSend(t.waiting)
		t.waiting = spare.Reset(t.waiting)
	}
	t.awaitsTick.Store(len(t.waiting) > 0)
}

func (t *responseSyncer) syncAndSend(held []heldResponse) {
	if !t.sync() {
		t.abandon(held)
		return
	}
	for _, h := range held {
		h.request.send(h.response)
	}
}

// sendSynced sends the responses whose writes are already durable, and returns the other responses. The previous sync
// may have covered a response that was queued after that sync began.
func sendSynced(held []heldResponse) []heldResponse {
	waiting := held[:0]
	for _, h := range held {
		if h.needs.reached() {
			h.request.send(h.response)
			continue
		}
		waiting = append(waiting, h)
	}
	clear(held[len(waiting):])
	return waiting
}

// sync makes all committed batches durable, by committing an empty batch with a sync. It avoids Engine.Sync, which
// spends a second fsync on the mark that lets a starting store detect lost data (R39).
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

// abandon answers requests whose results may not be durable.
func (t *responseSyncer) abandon(held []heldResponse) {
	id := t.store.config.Store
	for _, h := range held {
		r := h.request
		if r.isRead() {
			r.refuse(t.store.shuttingDown(r.shard()))
			continue
		}
		r.refuse(&kvpb.ErrorDetail{
			Kind: kvpb.Kind_KIND_UNKNOWN, Reason: kvpb.Reason_REASON_LEADERSHIP_LOST, Shard: uint64(r.shard()), Store: uint64(id),
			Message: fmt.Sprintf("store %v stopped before it had synced the write; it may yet take effect", id),
		})
	}
}

// close refuses the requests whose responses are still held after the response syncer's loop has ended.
func (t *responseSyncer) close() { t.abandon(slices.Concat(t.waiting, t.held.drain(nil))) }
