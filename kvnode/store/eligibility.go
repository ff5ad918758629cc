package store

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard"
)

// workerEligibility keeps replicas from leading while the store's clock is skewed (R34a), or its disk
// is worse than those of a majority of their voters (R50). Such a replica does not campaign, and
// transfers its leadership. The placement driver takes no part.
//
// A hung disk needs two more steps. A transfer waits for pending writes and changes of the members,
// which may never end, so after an election timeout the leader falls silent and its followers elect
// another. And the requests that are caught in a loop cannot be answered, so the store refuses new
// ones, and then has the routers send all open ones again.
type workerEligibility struct {
	feature
	// disk is the watchdog's verdict at the last tick.
	disk peerpb.DiskState
	// better lists the live stores whose disks were better then.
	better []ident.StoreID
}

// replicaEligibility is the state of a leader that should not lead.
type replicaEligibility struct {
	nextTransferTick uint64
	// hungTicks counts how long it has led although others could replace its hung disk.
	hungTicks int
}

// tick compares the disks, and wakes the leaders that must act.
func (e *workerEligibility) tick() {
	w, watchdog := e.worker, e.store.watchdog
	diskBefore, betterBefore := e.disk, len(e.better)
	e.disk = watchdog.verdict()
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
		watchdog.outclassed.Store(2*len(e.better) > live)
	}
	changed := e.disk != diskBefore || len(e.better) > betterBefore
	if changed && slices.ContainsFunc(w.byShard, e.hasWithdrawn) {
		watchdog.retryDue.Store(true)
	}
	if e.keepsLeadersAwake() {
		w.wakeIf(func(s *quiescence) bool { return s.leader == e.store.config.Store })
	}
}

func (e *workerEligibility) keepsLeadersAwake() bool { return e.store.skewed() || len(e.better) > 0 }

// tickReplica stops the campaigns of a replica that should not lead, and transfers its leadership.
func (e *workerEligibility) tickReplica(h *replicaHandle) {
	w, state := e.worker, &h.eligibility
	ineligible := e.store.skewed() || e.hasBetterMajority(h)
	h.raft.SetIneligible(ineligible)
	if h.raft.Leads() && e.hasWithdrawn(h) {
		state.hungTicks++
	} else {
		state.hungTicks = 0
	}
	if !ineligible || !h.raft.Leads() || w.ticks < state.nextTransferTick {
		return
	}
	// Only a transfer that has begun counts. Raft forgets which followers are active once per election
	// timeout, and attempts at a multiple of that could all fall on this moment.
	if h.raft.Yield(e.mayLead) {
		state.nextTransferTick = w.ticks + uint64(transferEvery*e.store.config.Raft.ElectionTicks)
		w.touch(h)
	}
}

// hasBetterMajority reports whether the voters with better disks could run the shard alone.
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

// hasWithdrawn reports whether a replica leaves all requests to the others, because its disk hangs.
func (e *workerEligibility) hasWithdrawn(h *replicaHandle) bool {
	return e.disk == diskHung && e.hasBetterMajority(h)
}

// mayLead reports whether another store is a good target for a transfer.
func (e *workerEligibility) mayLead(store ident.StoreID) bool {
	if clocks := e.store.clocks.Load(); clocks != nil && !slices.Contains(clocks.inSync, store) {
		return false
	}
	if len(e.better) > 0 {
		return slices.Contains(e.better, store)
	}
	return e.worker.isLive(store) && e.worker.liveness.of(store).disk != diskHung
}

// suppresses reports whether a message would keep followers loyal to a leader that could not transfer.
func (e *workerEligibility) suppresses(m *shard.Message) bool {
	if e.disk != diskHung || m.Type != raftpb.MsgHeartbeat && m.Type != raftpb.MsgApp {
		return false
	}
	h := e.worker.replicas[m.Shard]
	return h != nil && h.eligibility.hungTicks > e.store.config.Raft.ElectionTicks
}

// hungRefusal sends a router to another replica.
func hungRefusal(r *Request) *kvpb.ErrorDetail {
	return refused(kvpb.Reason_REASON_NOT_READY, r.shard(), "the disk of store %v hangs; see miructl cluster health", r.store.config.Store)
}
