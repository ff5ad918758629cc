package store

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
)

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
	return w.logs.admit(bytes) || r.useReserve() && w.logs.admitReserved(bytes)
}

// checkOverload refuses a request that would wait too long, before it enters a log.
func (w *worker) checkOverload(h *replicaHandle, r *Request) *kvpb.ErrorDetail {
	limit := w.store.config.MaxShardBytes
	switch waiting := h.inFlight.Load(); {
	case waiting > 0 && waiting+r.bytes > limit:
		return busy(h.shard, 10, "shard %v has %d MiB of unanswered requests on store %v", h.shard, limit>>20, w.store.config.Store)
	case r.isRead():
		return nil
	case h.raft.QueuedWrites() >= maxQueuedWrites:
		return busy(h.shard, 10, "%d writes wait for shard %v already", maxQueuedWrites, h.shard)
	case h.raft.CatchUps().WritesMustWait():
		return busy(h.shard, 50, "shard %v takes writes more slowly until a replica has caught up; see miructl cluster health", h.shard)
	case w.store.stalledTicks.Load() > 0:
		return busy(h.shard, 50, "the disk of store %v does not keep up; it accepts writes again when it has caught up", w.store.config.Store)
	}
	return nil
}

// checkSyncLag refuses a write while the followers are too far behind with their syncs. That bounds the acknowledged
// writes that are durable only on this store's disk (R52).
func (w *worker) checkSyncLag(h *replicaHandle, r *Request, nowMs uint64) *kvpb.ErrorDetail {
	s := w.store
	if !s.Durability.rules.Load().boundsLag || r.isRead() {
		return nil
	}
	if !h.raft.SyncLag().Exceeds(uint64(s.config.MaxSyncLag.Milliseconds()), nowMs) || w.eligibility.waivesSyncLag(h) || r.useReserve() {
		return nil
	}
	w.touch(h) // Wake the leader, which may have quiesced before the limit on the lag took effect.
	s.metrics.syncLagRefusals.Inc()
	return busy(h.shard, 20, "most replicas of shard %v have not synced its writes for %v; it accepts writes again when their disks have caught up",
		h.shard, s.config.MaxSyncLag)
}

// awaitsFollowerSyncs reports whether a leader must not quiesce yet, because it has sync progress to learn or to
// announce. Followers report their syncs only in heartbeat responses, and the leader announces its own syncs only in
// heartbeats (R64).
func (w *worker) awaitsFollowerSyncs(h *replicaHandle) bool {
	return w.store.Durability.rules.Load().boundsLag && (h.raft.SyncLag().Pending() || h.raft.SyncLag().Unannounced())
}

// useReserve reports whether a request may exceed a queue limit. Only the steps that end a transaction may do so
// (X8). The requests that wait for the transaction's locks can fill every queue, and only these steps release the
// locks.
func (r *Request) useReserve() bool {
	if r.reserved {
		return true
	}
	if !request.Resolves(r.Call) {
		return false
	}
	if r.store.reserved.Add(r.bytes) > maxReservedBytes {
		r.store.reserved.Add(-r.bytes)
		return false
	}
	r.reserved = true
	return true
}
