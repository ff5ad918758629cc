package store

import (
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/kvnode/store/cuts"
	"github.com/miruvor/miruvor/kvnode/store/feed"
	"github.com/miruvor/miruvor/kvnode/store/upkeep"
	"github.com/miruvor/miruvor/kvnode/store/waits"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// replicaHandle is a running replica. The store's goroutines share it.
type replicaHandle struct {
	shard   ident.ShardID
	row     *metapb.Shard // the placement driver's record of the shard, as it was when the replica was created
	view    engine.View   // reads the replica's data; the worker sets it while holding Store.mu
	locks   *fsm.Txns     // locks is the shard's table of transaction locks. It is always replaced together with "view".
	machine *fsm.Machine  // owned by the applier
	// sending holds the outgoing snapshots by receiver. Store.mu guards it.
	sending map[ident.PeerID]*snapshot.Job
	size    sizeEstimate // guarded by Store.mu

	// Owned by the worker.
	raft   *shard.Replica
	spill  *replicaSpill // nil without Config.SpillDir
	repair *repair       // nil unless the replica is suspended
	// A router in this process can read from a leader directly, without the worker (see LocalReads). "leader" holds
	// what such reads need. It is nil while the replica does not serve them.
	leader     *leaderRecord
	permitted  bool
	quiescence quiescence
	room       replicaRoom
	// rejoinReason says why the replica has a new ID. It is empty once the replica has rejoined its group.
	rejoinReason string
	damage       *localpb.Damage
	maxVote      uint64 // the highest term that the store voted in, under any replica ID
	touched      bool
	unapplied    []job // unapplied holds committed entries that have not been passed to the applier yet.
	queueState   queueState
	txns         replicaTxns
	admission    replicaAdmission
	eviction     replicaEviction
	confirmation confirmation
	eligibility  replicaEligibility
	lastVerify   verifyProposal
	staleRefresh staleRefresh
	// snapshotPauses has a backoff for each store to which the last transfer of a snapshot failed.
	snapshotPauses map[ident.StoreID]backoff
	// peersConf is the log index of the Raft configuration from which worker.peerStores was last computed.
	peersConf uint64

	// These fields hold the replica's state for background cleanup, watches, blocking commands and backup snapshots,
	// in that order. The worker sets and owns them (host.go).
	upkeep *upkeep.Replica
	feed   *feed.Replica
	waits  *waits.Replica
	cuts   *cuts.Replica

	// The following fields describe the applied state. The applier updates them after each commit. The worker updates
	// them after a snapshot is installed. They may lag behind the data, but must never be ahead of it. Otherwise a
	// stale read could mistake old data for recent data.
	appliedIndex atomic.Uint64
	time         atomic.Uint64
	version      atomic.Uint64 // the version of the newest write
	nextDue      atomic.Uint64 // no record expires before this time
	level        risingLevel
	reset        atomic.Pointer[fsm.TimeReset]   // nil if the time was never reset
	timeline     atomic.Pointer[fsm.Timeline]    // nil until an entry is applied
	recoveries   atomic.Uint64                   // as in fsm.Ancestry, once an entry is applied
	gates        atomic.Pointer[command.Gates]   // nil if there has never been one
	freezes      atomic.Pointer[command.Freezes] // nil while there is none
	majority     atomic.Uint32                   // a command.MajoritySync
	end          atomic.Pointer[shardEnd]        // nil until the shard has ended in a split
	// A leader uses "settling", and a follower "syncRequest". Both have locks of their own.
	settling    settling
	syncRequest syncRequest
	// inFlight counts the bytes of unanswered requests.
	inFlight atomic.Int64
	// reportedBytes is the size of the replica's data as of the last report to the placement driver. The worker uses
	// this cached size, because a worker must not query the engine.
	reportedBytes atomic.Uint64
	// heldBytes is the space that removing the data would have freed at that time.
	heldBytes atomic.Uint64
	// served counts the admitted requests.
	served served
	work   replicaWork
	// The worker writes these, and any goroutine may read them.
	status atomic.Pointer[replicaStatus]
	term   atomic.Uint64 // the replica's Raft term, published before any entry of that term is applied
}

// replicaStatus is a copy of a replica's state for reports.
type replicaStatus struct {
	shard.Status
	rejoinReason string
	suspension   suspension // zero unless the replica is suspended
	frozen       bool
}

func (h *replicaHandle) publishStatus() {
	status := &replicaStatus{Status: h.raft.Status(), rejoinReason: h.rejoinReason, frozen: h.isFrozen()}
	if h.suspended() {
		status.suspension = h.repair.suspension
	}
	h.status.Store(status)
}

// vote builds the record in which the store persists the replica's Raft vote.
func (h *replicaHandle) vote(hard raftmsg.HardState) *localpb.Vote {
	return &localpb.Vote{Peer: uint64(h.raft.Identity().Peer), Term: hard.Term, Vote: hard.Vote, MaxTerm: h.maxVote}
}

func (h *replicaHandle) epoch() *metapb.Epoch {
	return &metapb.Epoch{Generation: h.row.Generation, Version: h.row.Version}
}

// checkEpoch refuses a request whose epoch differs from the replica's, or whose shard has ended in a split.
func (h *replicaHandle) checkEpoch(e *metapb.Epoch) *kvpb.ErrorDetail {
	if h.end.Load() != nil && e.GetGeneration() <= h.row.Generation {
		return h.ended()
	}
	if e.GetGeneration() == h.row.Generation && e.GetVersion() == h.row.Version {
		return nil
	}
	d := refused(kvpb.Reason_REASON_EPOCH_STALE, h.shard,
		"the request is for generation %d, version %d of shard %v; this store hosts generation %d, version %d",
		e.GetGeneration(), e.GetVersion(), h.shard, h.row.Generation, h.row.Version)
	d.Epoch = h.epoch()
	return d
}

// otherVoterStores lists the stores of the other voters. If the replica has no Raft configuration yet, the result has
// all other stores in the placement driver's record of the shard.
func (h *replicaHandle) otherVoterStores() []ident.StoreID {
	var stores []ident.StoreID
	own, conf := h.raft.Identity().Peer.Store(), h.raft.Configuration()
	for _, p := range conf.Voters {
		stores = append(stores, ident.PeerID(p).Store())
	}
	if conf.Index == 0 {
		for _, id := range h.row.Stores {
			stores = append(stores, ident.StoreID(id))
		}
	}
	return slices.DeleteFunc(stores, func(id ident.StoreID) bool { return id == own })
}
