package store

import (
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
)

// hosted is a replica that runs here.
type hosted struct {
	shard   ident.ShardID
	row     *metapb.Shard  // as promised by the placement driver when it was formed
	view    engine.View    // set by the worker under the store's mutex
	machine *shard.Machine // owned by the applier
	// sending holds the outgoing snapshots by receiver. Store.mu guards it.
	sending map[ident.PeerID]*snapshot.Job

	// Owned by the worker.
	replica   *shard.Replica
	awake     bool
	sleep     sleep
	renamed   string // why it gave up its former name, until it has joined
	damage    *localpb.Damage
	maxVote   uint64 // the greatest term that the store voted in, under whatever name
	touched   bool
	unapplied []job // committed, on their way to the applier
	place     place
	reaping   bool // the removal of what has expired is under way
	raising   bool // a RaiseLevel command is proposed
	// yields is the tick from which on its leadership is offered, while the clock
	// is astray.
	yields uint64

	// Published by the applier after each commit, and by the worker when it
	// switches the view to a snapshot's. The time is that which the shard had come
	// to; what the view shows may be later, never earlier: a stale read is served
	// from the one if the other is young enough.
	appliedIndex atomic.Uint64
	time         atomic.Uint64
	nextDue      atomic.Uint64 // no record expires before
	level        risingLevel
	// inFlight are the bytes of its requests that are not answered.
	inFlight atomic.Int64
	// served counts the requests that it took on.
	served served
	// Published by the worker, loaded by anyone.
	status atomic.Pointer[description]
}

// description is what a replica is like, for people and the placement driver.
type description struct {
	shard.Status
	renamed string
}

// describe publishes what the replica is like now.
func (h *hosted) describe() { h.status.Store(&description{h.replica.Status(), h.renamed}) }

// vote is the record of a vote of the replica.
func (h *hosted) vote(hard raftpb.HardState) *localpb.Vote {
	return &localpb.Vote{Peer: uint64(h.replica.Identity().Peer), Term: hard.Term, Vote: hard.Vote, MaxTerm: h.maxVote}
}

func (h *hosted) epoch() *metapb.Epoch {
	return &metapb.Epoch{Generation: h.row.Generation, Version: h.row.Version}
}

// checkEpoch compares what the router knows of the shard with what is.
func (h *hosted) checkEpoch(e *metapb.Epoch) *kvpb.ErrorDetail {
	if e.GetGeneration() == h.row.Generation && e.GetVersion() == h.row.Version {
		return nil
	}
	d := refused(kvpb.Reason_REASON_EPOCH_STALE, h.shard,
		"the request is for generation %d, version %d of shard %v; this store hosts generation %d, version %d",
		e.GetGeneration(), e.GetVersion(), h.shard, h.row.Generation, h.row.Version)
	d.Epoch = h.epoch()
	return d
}

// others are the stores of the group's other voters, as far as the replica
// knows. One that waits knows only who may be one.
func (h *hosted) others() []ident.StoreID {
	var stores []ident.StoreID
	own, conf := h.replica.Identity().Peer.Store(), h.replica.Configuration()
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
