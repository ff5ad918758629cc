package store

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
)

// txnSyncer holds the responses to the steps of transactions until their entries are durable (X22).
//
// Shards lose their unsynced writes in a power failure independently of each other. So each step
// must be durable before the router takes the next: the parts before the decision, the decision
// before a part is finished, and the finished parts before the decision is forgotten.
//
// A step that changes nothing waits too. It reports what an earlier entry did, whose own response
// may still be waiting here.
//
// One sync covers all responses that were queued before it began, because each is queued after its
// batch is committed. Appliers and other requests do not wait for it.
//
// Before a sync it waits briefly for the steps that are in a log already. That saves syncs, and the
// next steps of all those transactions then share messages and entries. A lone step never waits.
type txnSyncer struct {
	store *Store
	steps mailbox[heldResponse] // bounded by the store's unanswered requests
	// coming counts the steps that are admitted and neither applied nor failed.
	coming     atomic.Int64
	noneComing signal
	// off is the setting txn.sync. A store that has not heard it syncs.
	off atomic.Bool
	// step is the sync in progress.
	step watchedStep

	spare []heldResponse // owned by the loop
}

// heldResponse is a response that waits for a sync.
type heldResponse struct {
	request  *Request
	response *kvpb.Response
}

// SetTxnSync says whether the steps of transactions over shards are synced before their responses.
func (s *Store) SetTxnSync(on bool) { s.txnSyncer.off.Store(!on) }

// expect announces a step that is about to be proposed.
func (t *txnSyncer) expect() { t.coming.Add(1) }

// arrived follows the end of an expected step, once its response is sent or queued.
func (t *txnSyncer) arrived() {
	if t.coming.Add(-1) == 0 {
		t.noneComing.notify()
	}
}

// respond sends the response to an applied step, once that is durable.
func (t *txnSyncer) respond(r *Request, response *kvpb.Response) {
	c := &t.store.config
	if c.Sync == SyncAlways || c.Segments.Disk() || t.off.Load() || !request.NeedsSync(r.Call) {
		r.respond(response)
		return
	}
	t.steps.post(heldResponse{r, response})
}

func (t *txnSyncer) run(ctx context.Context) {
	limit := time.NewTimer(maxGather)
	defer limit.Stop()
	for t.steps.signal.wait(ctx) {
		limit.Reset(maxGather)
		t.gather(limit.C)
		limit.Stop()
		t.runOnce()
	}
}

// gather waits until no further step is coming, or for the limit.
func (t *txnSyncer) gather(limit <-chan time.Time) {
	for t.coming.Load() > 0 {
		select {
		case <-t.noneComing:
		case <-limit:
			return
		}
	}
}

// runOnce is one turn of the loop.
func (t *txnSyncer) runOnce() {
	steps := t.steps.drain(t.spare)
	t.spare = steps
	defer clear(steps) // an idle store must not retain their values
	if len(steps) == 0 {
		return
	}
	t.step.begin()
	defer t.step.end()
	if !t.sync() {
		t.abandon(steps)
		return
	}
	for _, step := range steps {
		step.request.respond(step.response)
	}
}

// sync commits an empty batch. Engine.Sync would also write the mark of R39, a second fsync.
func (t *txnSyncer) sync() bool {
	s := t.store
	if s.faulted.Load() {
		return false
	}
	b := s.config.Engine.NewBatch()
	defer b.Release()
	if err := s.config.Engine.Commit(b, true); err != nil {
		s.fault("sync the steps of transactions", err)
		return false
	}
	s.metrics.txns.syncs.Inc()
	return true
}

// abandon answers steps that are applied and may not be durable.
func (t *txnSyncer) abandon(steps []heldResponse) {
	id := t.store.config.Store
	for _, step := range steps {
		step.request.refuse(&kvpb.ErrorDetail{
			Kind: kvpb.Kind_KIND_UNKNOWN, Reason: kvpb.Reason_REASON_LEADERSHIP_LOST,
			Shard: uint64(step.request.shard()), Store: uint64(id),
			Message: fmt.Sprintf("store %v stopped before it had synced a step of the transaction; it may yet take effect", id),
		})
	}
}

// close answers what still waits after the loop has ended.
func (t *txnSyncer) close() { t.abandon(t.steps.drain(nil)) }
