package store

import (
	"fmt"
	"math"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
)

// heldResponse is a response on its way through the waits that make its state durable: first for this store's sync
// (responseSyncer), then for those of the followers (settling).
type heldResponse struct {
	request  *Request
	response *kvpb.Response
	needs    syncPoint
	// dueMs is the deadline for starting the sync that this response needs, on the store's monotonic clock. Zero
	// means at once. Only a TxnFinish for which no client waits has a later deadline, so that it can share another
	// sync.
	dueMs uint64
	// awaits is zero unless the response waits for followers. A page of several shards goes on with "further".
	awaits  settlePoint
	further []settlePoint
}

// shownReplicas visits the replicas whose state a response must not show before it is settled, if they have that rule.
// A stale read promises nothing of the kind, and the response that handed out a pin has waited for the pin's reads. A Wait
// has no replica, because its response is only a hint to read again. Unconfirmed reads do wait: watches of an etcd deliver them.
func (r *Request) shownReplicas(visit func(*replicaHandle)) {
	switch {
	case r.pinning != nil:
		visit(r.pinning)
	case r.proposal == nil && request.Stale(r.Call) != nil:
	case r.merged != nil:
		for i := range r.merged.shards {
			if p := &r.merged.shards[i]; p.included {
				visit(p.replica)
			}
		}
	case r.replica != nil && r.pin == nil:
		visit(r.replica)
	}
}

// hold returns the response with all that it must wait for. It returns false if no rule makes it wait. The request
// must have finished reading.
func (r *Request) hold(response *kvpb.Response) (h heldResponse, waits bool) {
	s := r.store
	h = heldResponse{request: r, response: response, needs: r.syncPoint()}
	batch := h.needs.batch
	if r.merged != nil {
		batch = math.MaxUint64 - 1
	}
	durableGate := r.Call.GetSetGate().GetDurable() // G6
	if r.proposal != nil || showsState(response) {
		r.shownReplicas(func(replica *replicaHandle) {
			if durableGate || s.awaitsMajority(replica) {
				waits = true
				h.add(settlePoint{replica, replica.settling.needs(batch)})
			}
		})
	}
	return h, waits || s.Durability.syncsAlways()
}

func (h *heldResponse) add(p settlePoint) {
	switch {
	case p.index == 0:
	case h.awaits.index == 0:
		h.awaits = p
	default:
		h.further = append(h.further, p)
	}
}

// isDurable reports whether the response need not wait any longer.
func (h *heldResponse) isDurable() bool { return h.awaits.index == 0 && h.needs.reached() }

// requestSyncs makes the followers sync while this store does.
func (h *heldResponse) requestSyncs() {
	if h.awaits.index != 0 {
		h.awaits.request(h.request.store)
	}
	for _, p := range h.further {
		p.request(h.request.store)
	}
}

// sendWhenSettled is called once this store has synced the response's state.
func (h *heldResponse) sendWhenSettled() {
	for h.awaits.index != 0 {
		if h.awaits.replica.settling.hold(h) {
			return
		}
		h.awaits = settlePoint{}
		if len(h.further) > 0 {
			h.awaits, h.further = h.further[0], h.further[1:]
		}
	}
	h.request.send(h.response)
}

// abandon fails a request whose wait will not end. A read is refused for the given reason. A write is applied, so its
// outcome is unknown, and its session makes a retry safe.
func (h *heldResponse) abandon(reason kvpb.Reason) {
	r := h.request
	store, event := r.store.config.Store, "lost the leadership"
	switch reason {
	case kvpb.Reason_REASON_DEADLINE:
		event = "reached the deadline (see miructl cluster health)"
	case kvpb.Reason_REASON_SHUTTING_DOWN:
		event = "stopped"
	}
	if r.proposal == nil {
		r.refuse(refused(reason, r.shard(), "store %v %s before enough disks had the writes that the read has seen", store, event))
		return
	}
	d := &kvpb.ErrorDetail{
		Kind: kvpb.Kind_KIND_UNKNOWN, Reason: kvpb.Reason_REASON_LEADERSHIP_LOST, Shard: uint64(r.shard()), Store: uint64(store),
		Message: fmt.Sprintf("store %v %s before enough disks had the write; it may yet take effect", store, event),
	}
	if reason == kvpb.Reason_REASON_DEADLINE {
		d.Reason = kvpb.Reason_REASON_DEADLINE_PASSED
	}
	r.refuse(d)
}
