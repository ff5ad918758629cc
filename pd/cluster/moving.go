package cluster

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A store joins and leaves a shard in steps (R23). The next leader can resume each step from records and reports
// alone. This is how a replica moves from an old store to a new store:
//
//	record   the shard's record lists the new store, before any instruction is sent
//	Create   the new store has an empty replica, which waits; any replica that it had
//	         of an earlier generation is gone
//	Change   the group adds the new store and removes the old store, under a fence
//	MayLeave the old store has left permanently: no instruction in flight can
//	         bring it back, and no voter can forget that it left
//	record   the shard's record no longer lists the old store
//	Discard  the old store deletes its data
//
// View.Instructions derives Create and Discard from the records. The schedulers decide which stores join and leave.

// NextFence returns a fence that is higher than all earlier fences, including those of earlier drivers. Every
// membership change gets a new fence.
func (v *View) NextFence() *metapb.Fence {
	v.fences++
	return &metapb.Fence{Term: v.revision, Number: v.fences}
}

// below reports whether the first fence is lower than the second. A shard that has applied a fence ignores
// instructions that carry a lower fence.
func below(f, fence *metapb.Fence) bool {
	if f.GetTerm() != fence.GetTerm() {
		return f.GetTerm() < fence.GetTerm()
	}
	return f.GetNumber() < fence.GetNumber()
}

// moveInstruction returns the instruction for a store that is not a member of the shard: create a replica if the
// shard's record lists the store, and otherwise discard the replica. Both instructions may delete data, so neither is
// given until the shard's leader has reported the members. The record alone is not enough: a restored etcd may lack a
// member, and a member that is about to be sealed briefly reports nothing.
func (sh *shard) moveInstruction(s *store, r *pdpb.ReplicaReport) *pdpb.Order {
	leaderTold := sh.leaderView.conf.generation == sh.record.Generation
	member := peerOn(sh.leaderView.peers, s.id()) != nil
	switch {
	case sh.record.Generation == 0 || member || !leaderTold:
	case sh.mayHost(s.id()) && (r == nil || !sh.entered(r)):
		return &pdpb.Order{Shard: sh.record, Step: &pdpb.Order_Create{Create: &pdpb.Create{}}}
	case !sh.mayHost(s.id()) && r != nil:
		// The other replicas hold the log up to the current configuration. That covers all of this replica's data,
		// because a replica applies nothing after its removal.
		return discardInstruction(sh, r.Peer, sh.leaderView.conf.index)
	}
	return nil
}

// Waits reports whether a replica waits to join the shard's group. A replica that a delayed instruction has created
// in an earlier generation does not count, because it would receive no messages.
func Waits(r *pdpb.ReplicaReport, record *metapb.Shard) bool {
	return r.GetState() == pdpb.ReplicaState_REPLICA_STATE_WAITING && r.GetEpoch().GetGeneration() == record.Generation
}

// admission relays a replica's request to rejoin to the shard's leader. The replica itself asks only the members that
// it knows (R7), and all those members may have left while the replica's store was down.
func (v *View) admission(sh *shard, s *store) *pdpb.Order {
	if sh.sealing() || sh.leaderView.leader.Store() != s.id() {
		return nil
	}
	for _, p := range sh.leaderView.peers {
		other := v.stores[ident.StoreID(p.Store)]
		if other == nil || !other.hasFullReport {
			continue
		}
		r := other.replicas[sh.id()]
		switch r.GetState() {
		case pdpb.ReplicaState_REPLICA_STATE_JOINING, pdpb.ReplicaState_REPLICA_STATE_WAITING:
		default:
			continue
		}
		if r.Peer > p.Id && r.GetEpoch().GetGeneration() == sh.record.Generation {
			return &pdpb.Order{Shard: sh.record, Step: &pdpb.Order_Admit{Admit: &pdpb.Admit{Peer: r.Peer}}}
		}
	}
	return nil
}

func peerOn(peers []*metapb.Peer, id ident.StoreID) *metapb.Peer {
	i := slices.IndexFunc(peers, func(p *metapb.Peer) bool { return ident.StoreID(p.Store) == id })
	if i < 0 {
		return nil
	}
	return peers[i]
}

func joint(peers []*metapb.Peer) bool {
	return slices.ContainsFunc(peers, func(p *metapb.Peer) bool { return p.Role == metapb.PeerRole_PEER_ROLE_OUTGOING })
}

// Reports looks up a store's newest report about one particular shard. It returns nil if the store has reported no
// such replica.
type Reports func(ident.StoreID) *pdpb.ReplicaReport

// MayLeave returns why a store must stay in the shard's record, or nil. The fence must come from this driver's term,
// and be later than any instruction that could add the store.
func (v *View) MayLeave(id ident.ShardID, leaving ident.StoreID, fence *metapb.Fence) error {
	sh := v.shards[id]
	if sh == nil {
		return fmt.Errorf("there is no shard %v", id)
	}
	return MayLeave(sh.record, leaving, fence, sh.leaderView.leader.Store(), v.reportsOf(id))
}

// reportsOf returns a function that looks up each store's report of a shard in this term.
func (v *View) reportsOf(id ident.ShardID) Reports {
	return func(store ident.StoreID) *pdpb.ReplicaReport {
		if s := v.stores[store]; s != nil && s.hasFullReport {
			return s.replicas[id]
		}
		return nil
	}
}

// MayLeave decides from the reports of the shard's leader and voters whether a store may be removed from the shard's
// record (R23). Both of these must hold:
//
//   - The leader has applied a non-joint configuration without the store, and a fence at least as high as the given
//     fence. So no earlier instruction can bring the store back.
//   - Every voter has applied and synced that configuration. So any recovery of the shard knows that the store has
//     left.
//
// Only then may the store's data be deleted.
func MayLeave(record *metapb.Shard, leaving ident.StoreID, fence *metapb.Fence, leader ident.StoreID, reports Reports) error {
	l := reports(leader)
	switch {
	case !leads(l):
		return fmt.Errorf("shard %d has no leader that reports", record.Id)
	case l.GetEpoch().GetGeneration() != record.Generation:
		return fmt.Errorf("shard %d runs in generation %d, but etcd records %d", record.Id, l.GetEpoch().GetGeneration(), record.Generation)
	case below(l.Fence, fence):
		return fmt.Errorf("shard %d has not applied the fence %v yet, only %v", record.Id, fence, l.Fence)
	case joint(l.Peers):
		return fmt.Errorf("the configuration of shard %d is joint", record.Id)
	case peerOn(l.Peers, leaving) != nil:
		return fmt.Errorf("store %v is a member of shard %d", leaving, record.Id)
	}
	for _, p := range l.Peers {
		if p.Role != metapb.PeerRole_PEER_ROLE_VOTER {
			continue
		}
		if err := checkConfSynced(p, l, reports(ident.StoreID(p.Store))); err != nil {
			return fmt.Errorf("shard %d: %w", record.Id, err)
		}
	}
	return nil
}

// checkConfSynced returns an error unless a voter has applied and synced the leader's
// configuration.
func checkConfSynced(p *metapb.Peer, l, r *pdpb.ReplicaReport) error {
	name := ident.PeerID(p.Id)
	switch {
	case r.GetPeer() != p.Id || r.GetState() != pdpb.ReplicaState_REPLICA_STATE_RUNNING:
		return fmt.Errorf("voter %v does not report", name)
	case r.GetEpoch().GetGeneration() != l.GetEpoch().GetGeneration():
		return fmt.Errorf("voter %v is in generation %d", name, r.GetEpoch().GetGeneration())
	case r.Rebuilding:
		return fmt.Errorf("voter %v is being rebuilt", name)
	case r.ConfIndex < l.ConfIndex:
		return fmt.Errorf("voter %v has not applied the configuration of index %d", name, l.ConfIndex)
	case r.Durable < l.ConfIndex:
		return fmt.Errorf("voter %v has not synced the configuration of index %d", name, l.ConfIndex)
	}
	return nil
}
