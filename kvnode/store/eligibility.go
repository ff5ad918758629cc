package store

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store/watchdog"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard"
)

// workerEligibility finds the conditions, such as a slow disk, that make the worker's replicas or other stores unfit
// to lead. shard.Fitness acts on these conditions (R72), without the placement driver. A bad disk counts against a
// replica only while a majority of the shard's voters have better disks (R50).
//
// A hung disk needs two more measures:
//
//   - A leadership transfer waits for pending writes and membership changes, which may never end. So after an
//     election timeout the leader stops sending, and its followers elect a new leader.
//   - Requests that are stuck in a blocked goroutine cannot be answered. So the store refuses new requests, and then
//     has the routers resend all unanswered ones.
type workerEligibility struct {
	feature
	// disk is the state of this store's disk at the last tick, as judged by the watchdog.
	disk peerpb.DiskState
	// better lists the live stores whose disks were better than this store's at the last tick.
	better []ident.StoreID
}

// replicaEligibility is the state that workerEligibility keeps for each leading replica.
type replicaEligibility struct {
	// hungTicks counts how long the replica has led on a hung disk, although a majority of voters has better disks.
	hungTicks int
	// syncLagWaived is set while the leader accepts writes although its followers' syncs lag by more than MaxSyncLag.
	// The method waivesSyncLag sets it.
	syncLagWaived bool
}

// tick compares the state of this store's disk with those of the other stores, and wakes the quiesced leaders that
// must react.
func (e *workerEligibility) tick() {
	w := e.worker
	diskBefore, betterBefore := e.disk, len(e.better)
	e.disk = e.store.watchdog.Verdict()
	e.better = e.better[:0]
	live := 1
	for _, n := range w.liveness.peers {
		if n.silent >= e.store.config.Raft.ElectionTicks {
			continue
		}
		live++
		if n.disk < e.disk {
			e.better = append(e.better, n.store)
		}
	}
	if w.index == 0 {
		e.store.watchdog.SetOutclassed(2*len(e.better) > live)
	}
	changed := e.disk != diskBefore || len(e.better) > betterBefore
	if changed && slices.ContainsFunc(w.byShard, e.hasWithdrawn) {
		e.store.watchdog.RequestRetry()
	}
	if e.keepsLeadersAwake() {
		w.wakeIf(func(s *quiescence) bool { return s.leader == e.store.config.Store })
	}
}

func (e *workerEligibility) keepsLeadersAwake() bool { return e.store.skewed() || len(e.better) > 0 }

// tickReplica updates the conditions that make a replica unfit to lead, and counts the ticks for which the replica
// has led on a hung disk.
func (e *workerEligibility) tickReplica(h *replicaHandle) {
	e.update(h)
	h.eligibility.syncLagWaived = h.eligibility.syncLagWaived && h.raft.Fitness().NeedsFrozenVoter()
	if h.raft.Leads() && e.hasWithdrawn(h) {
		h.eligibility.hungTicks++
	} else {
		h.eligibility.hungTicks = 0
	}
}

// update passes a replica's current conditions to its shard.Fitness. It is called at each tick, and after any change
// that must take effect sooner.
func (e *workerEligibility) update(h *replicaHandle) { h.raft.Fitness().Set(e.of(h)) }

// waivesSyncLag reports whether a leader accepts a write although its followers' syncs lag by more than
// MaxSyncLag (R52). It does so if its majority includes a frozen replica, which syncs nothing until it is
// rebuilt. The store then logs a warning and tells the placement driver (R73).
func (e *workerEligibility) waivesSyncLag(h *replicaHandle) bool {
	if !h.eligibility.syncLagWaived && h.raft.Fitness().NeedsFrozenVoter() {
		h.eligibility.syncLagWaived = true
		e.store.log.Warn("new writes reach the disks of only a minority until a damaged replica is rebuilt", "shard", h.shard)
		h.publishStatus()
		e.store.changed()
	}
	return h.eligibility.syncLagWaived
}

// of returns the conditions, such as a slow disk, that make one of the worker's replicas unfit to lead.
func (e *workerEligibility) of(h *replicaHandle) fitness.Conditions {
	return fitness.ClockSkew.If(e.store.skewed()) |
		fitness.DiskSlow.If(e.hasBetterMajority(h)) |
		fitness.DiskHung.If(e.hasWithdrawn(h)) |
		fitness.WritesStalled.If(e.store.stalledTicks.Load() > 0) |
		fitness.Stopping.If(e.worker.departing) |
		fitness.Suspended.If(h.suspended()) |
		fitness.Frozen.If(h.isFrozen())
}

// ofStore returns the conditions, such as a slow disk, that the heartbeats of another store reveal.
func (e *workerEligibility) ofStore(store ident.StoreID) fitness.Conditions {
	if !e.worker.isLive(store) {
		return fitness.Unresponsive
	}
	peer, clocks := e.worker.liveness.of(store), e.store.clocks.Load()
	return fitness.ClockSkew.If(clocks != nil && slices.Contains(clocks.skewedStores, store)) |
		fitness.SlowWarning.If(peer.disk == watchdog.Slow && e.disk != watchdog.Hung) |
		fitness.HangWarning.If(peer.disk == watchdog.Hung) |
		fitness.DiskLow.If(peer.room >= roomScarce)
}

// hasBetterMajority reports whether a majority of the shard's voters have healthier disks than this store.
func (e *workerEligibility) hasBetterMajority(h *replicaHandle) bool {
	if len(e.better) == 0 {
		return false
	}
	voters, better := h.raft.Configuration().Voters, 0
	for _, id := range voters {
		if slices.Contains(e.better, ident.PeerID(id).Store()) {
			better++
		}
	}
	return 2*better > len(voters)
}

// hasWithdrawn reports whether a replica leaves all requests to the other replicas, because its disk hangs.
func (e *workerEligibility) hasWithdrawn(h *replicaHandle) bool {
	return e.disk == watchdog.Hung && e.hasBetterMajority(h)
}

// suppresses reports whether to drop a heartbeat or an append. A leader with a hung disk that could not transfer
// its leadership in time sends neither, so that its followers elect another.
func (e *workerEligibility) suppresses(m *shard.Message) bool {
	if e.disk != watchdog.Hung || m.Type != raftpb.MsgHeartbeat && m.Type != raftpb.MsgApp {
		return false
	}
	h := e.worker.replicas[m.Shard]
	return h != nil && h.eligibility.hungTicks > e.store.config.Raft.ElectionTicks
}

// hungRefusal returns the refusal of a store whose disk hangs. It makes the router try another replica.
func hungRefusal(r *Request) *kvpb.ErrorDetail {
	return refused(kvpb.Reason_REASON_NOT_READY, r.shard(), "the disk of store %v hangs; see miructl cluster health", r.store.config.Store)
}
