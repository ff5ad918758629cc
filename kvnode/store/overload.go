package store

import (
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
)

// enterInFlight counts a new request as unanswered, and reports whether the store has room for it. The limits of this file
// leave headroom for modest tenants, so BUSY goes to those who cause the overload.
func (r *Request) enterInFlight() bool {
	s, key := r.store, request.SampleKey(r.Call)
	r.tenant, r.hasTenant = work.TenantOf(key, r.Call.UserSum), len(key) > 0
	r.tenantBytes = r.bytes
	r.modest = r.tenantSlot().Add(r.bytes)-r.bytes <= s.config.MaxShardBytes/modestShare
	limit := s.config.MaxInFlightBytes
	if !r.modest {
		limit -= limit / headroomShare
	}
	return s.inFlight.Add(r.bytes) <= limit
}

func (r *Request) leaveTenant() {
	r.tenantSlot().Add(-r.tenantBytes)
	r.tenantBytes = 0
}

func (r *Request) tenantSlot() *atomic.Int64 {
	return &r.store.inFlightOf[(r.tenant.Namespace+31*r.tenant.User)%tenantSlots]
}

// checkRoom refuses a request for which the log or the queues have no room.
func (w *worker) checkRoom(h *replicaHandle, r *Request) *kvpb.ErrorDetail {
	if !w.logsAdmit(r) {
		return busy(h.shard, 50, "store %v has no room left for its log in %s; it resumes when its disk and followers have caught up or the file system has room",
			w.store.config.Store, w.store.config.LogDir)
	}
	if d := w.checkOverload(h, r); d != nil && !r.useReserve() {
		return d
	}
	return nil
}

func (w *worker) logsAdmit(r *Request) bool {
	if w.logs.stuck {
		return false
	}
	if r.isRead() {
		return true
	}
	bytes := r.Call.SizeVT()
	return w.logs.admit(bytes) || (r.useReserve() && w.logs.admitReserved(bytes))
}

// checkOverload refuses a request with BUSY if the shard or the store is too overloaded to serve it soon. The check
// runs before a write is proposed.
func (w *worker) checkOverload(h *replicaHandle, r *Request) *kvpb.ErrorDetail {
	limit, headroom := w.store.config.MaxShardBytes, int64(0)
	if r.modest {
		headroom = limit / headroomShare
	}
	switch waiting := h.inFlight.Load() + h.admission.waitingBytes; {
	case waiting > 0 && waiting+r.bytes > limit+headroom && !r.isAdmitted():
		return busy(h.shard, 10, "shard %v has %d MiB of unanswered requests on store %v", h.shard, limit>>20, w.store.config.Store)
	case r.isRead():
		return nil
	case h.raft.QueuedWrites() >= maxQueuedWrites && !r.modest:
		return busy(h.shard, 10, "%d writes wait for shard %v already", maxQueuedWrites, h.shard)
	case h.raft.CatchUps().WritesMustWait():
		return busy(h.shard, 50, "shard %v takes writes more slowly until a replica has caught up; see miructl cluster health", h.shard)
	case w.store.stalledTicks.Load() > 0:
		return busy(h.shard, 50, "the disk of store %v does not keep up; it accepts writes again when it has caught up", w.store.config.Store)
	}
	return nil
}

// useReserve tries to admit a request despite a full queue, and reports whether it succeeded. Only a request that
// ends a transaction (X8) or renews a lease qualifies, and it counts against maxReservedBytes.
//
// Without this reserve, the store could deadlock: the queue may be full of requests that wait for that transaction's
// locks.
func (r *Request) useReserve() bool {
	if r.reserved {
		return true
	}
	limit := int64(maxReservedBytes)
	switch {
	case request.Resolves(r.Call):
	case r.renewsLease():
		limit /= 2 // Renewals must not cause that deadlock.
	default:
		return false
	}
	if r.store.reserved.Add(r.bytes) > limit {
		r.store.reserved.Add(-r.bytes)
		return false
	}
	r.reserved = true
	return true
}
