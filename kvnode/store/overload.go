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
	return w.logs.admit(bytes) || (r.useReserve() && w.logs.admitReserved(bytes))
}

// checkOverload refuses a request with BUSY if the shard or the store is too overloaded to serve it soon. The check
// runs before a write is proposed.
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

// checkSyncLag refuses a write while the followers are too far behind with syncing to disk. Until they sync, an
// acknowledged write is durable only on the leader's disk. The check keeps such writes from piling up (R52).
func (w *worker) checkSyncLag(h *replicaHandle, r *Request, nowMs uint64) *kvpb.ErrorDetail {
	s := w.store
	if !s.Durability.rules.Load().boundsLag || r.isRead() {
		return nil
	}
	limitMs := uint64(s.config.MaxSyncLag.Milliseconds())
	if !h.raft.SyncLag().Exceeds(limitMs, nowMs) || w.eligibility.waivesSyncLag(h) || r.useReserve() {
		return nil
	}
	// Wake the leader, in case it quiesced before a change of the durability settings turned this check on. A leader
	// learns of its followers' syncs only through heartbeats. If it stayed quiesced, it would refuse writes forever.
	w.touch(h)
	s.metrics.syncLagRefusals.Inc()
	if h.raft.SyncLag().AwaitsApplying(limitMs/2, nowMs) { // Applying then takes most of the time.
		return busy(h.shard, 20, "most replicas of shard %v are far behind in applying its writes, because those take much work or the stores are slow "+
			"or cut off; it accepts writes again when they have caught up", h.shard)
	}
	return busy(h.shard, 20, "most replicas of shard %v have not synced its writes for %v; it accepts writes again when their disks have caught up",
		h.shard, s.config.MaxSyncLag)
}

// awaitsFollowerSyncs reports whether a leader must stay awake because it still needs heartbeats, which carry the
// progress of disk syncs. That is so until its followers have reported its writes as synced, and until it has
// announced its own synced index (R64).
func (w *worker) awaitsFollowerSyncs(h *replicaHandle) bool {
	return w.store.Durability.rules.Load().boundsLag && (h.raft.SyncLag().Pending() || h.raft.SyncLag().Unannounced())
}

// useReserve tries to admit a request despite a full queue, and reports whether it succeeded. Only a request that
// ends a transaction qualifies, and it counts against maxReservedBytes (X8).
//
// Without this reserve, the store could deadlock: the queue may be full of requests that wait for that transaction's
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
