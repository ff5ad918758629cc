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

// workerEligibility detects conditions that make a replica unfit to lead, such as a slow disk. It judges this
// worker's replicas, and their peers on other stores. shard.Fitness then moves the leadership, without the placement
// driver (R72). A bad disk counts only if a majority of the voters have better disks (R50).
//
// A hung disk needs special handling:
//
//   - A leadership transfer may never finish, because it waits for pending writes and membership changes. So after an
//     election timeout the leader stops sending messages, and its followers elect a new leader.
//   - Goroutines that are blocked on the disk cannot answer their requests. So the store refuses new requests, and
//     tells the routers to resend all unanswered ones.
type workerEligibility struct {
	feature
	// disk is the state of this store's disk at the last tick, as judged by the watchdog.
	disk peerpb.DiskState
	// better lists the live stores that have healthier disks than this store. It is empty unless this store's disk is
	// slow or hung. Each tick updates it.
	better []ident.StoreID
}

// replicaEligibility tracks a leader whose disk hangs.
type replicaEligibility struct {
	// hungTicks counts the ticks for which the replica has led on a hung disk while a majority of voters had
	// healthier disks.
	hungTicks int
}

// tick compares the health of this store's disk with that of the other stores. If another disk is healthier, or this
// store's clock is skewed, it wakes the quiesced leaders so that they can give up their leadership.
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
	if h.raft.Leads() && e.hasWithdrawn(h) {
		h.eligibility.hungTicks++
	} else {
		h.eligibility.hungTicks = 0
	}
}

// update tells a replica's shard.Fitness what currently makes the replica unfit to lead. It is called at each tick, and
// after any change that must take effect sooner.
func (e *workerEligibility) update(h *replicaHandle) { h.raft.Fitness().Set(e.of(h)) }

// of returns the conditions that make one of the worker's replicas unfit to lead.
func (e *workerEligibility) of(h *replicaHandle) fitness.Conditions {
	return fitness.ClockSkew.If(e.store.skewed()) |
		fitness.DiskSlow.If(e.hasBetterMajority(h)) |
		fitness.DiskHung.If(e.hasWithdrawn(h)) |
		fitness.WritesStalled.If(e.store.stalledTicks.Load() > 0) |
		fitness.Stopping.If(e.worker.departing) |
		fitness.Suspended.If(h.suspended()) |
		fitness.Frozen.If(h.isFrozen())
}

// ofStore returns the conditions that the heartbeats of another store reveal.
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

// hasWithdrawn reports whether the replica leaves all requests to other replicas. It does so if this store's disk
// hangs while a majority of the voters have healthier disks.
func (e *workerEligibility) hasWithdrawn(h *replicaHandle) bool {
	return e.disk == watchdog.Hung && e.hasBetterMajority(h)
}

// suppresses reports whether to drop an outgoing heartbeat or append. A leader whose disk hangs first tries to
// transfer its leadership. After an election timeout it stops sending these messages, so that its followers elect
// another leader.
func (e *workerEligibility) suppresses(m *shard.Message) bool {
	if e.disk != watchdog.Hung || (m.Type != raftpb.MsgHeartbeat && m.Type != raftpb.MsgApp) {
		return false
	}
	h := e.worker.replicas[m.Shard]
	return h != nil && h.eligibility.hungTicks > e.store.config.Raft.ElectionTicks
}

// hungRefusal returns the refusal of a store whose disk hangs. It makes the router try another replica.
func hungRefusal(r *Request) *kvpb.ErrorDetail {
	return refused(kvpb.Reason_REASON_NOT_READY, r.shard(), "the disk of store %v hangs; see miructl cluster health", r.store.config.Store)
}
