package cluster

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A former member stays in its shard's record, and keeps its copy, until every voter has synced its removal (R23). A
// voter that is dead or has a full disk holds that up. The former member may be the only store that can replace this
// voter, so it returns without having left the record:
//
//  1. The driver seals its replica, because a removed ID never returns (R7a) and a seal assigns a new one.
//  2. No recovery is under way, so the driver unseals it. The replica starts with its data, and waits to be added.
//  3. It joins as a learner, catches up, and replaces the voter like any other successor.
//
// The first step ends the old ID's vote. To Raft that is the crash of a server, so it cannot cost a write.

// MayReturn reports whether a former member may get a replica although it is still among the shard's Hosts. That is
// so if a voter holds up its removal, and the shard can commit a membership change without such voters.
func (sh *ShardInfo) MayReturn(store ident.StoreID) bool {
	var inSync tally
	heldUp := false
	for i := range sh.Peers {
		if p := &sh.Peers[i]; p.Votes() {
			inSync.count(p.Standing() == InSync)
			heldUp = heldUp || p.Stalled || p.Standing() < Behind
		}
	}
	return sh.Leaving(store) && heldUp && inSync.majority()
}

// departed reports whether the group has removed a replica ID, according to its leader's report.
func departed(leader *pdpb.ReplicaReport, peer ident.PeerID) bool {
	return slices.ContainsFunc(leader.GetDeparted(), func(highest uint64) bool {
		return ident.PeerID(highest).Store() == peer.Store() && ident.PeerID(highest) >= peer
	})
}

// renewal returns the instruction that gives the replica of a former member a new ID. It returns nil if the replica
// has one already, or if the group may still need the old ID's vote. It may until most voters have synced the removal.
func (v *View) renewal(sh *shard, s *store) *pdpb.Order {
	reports := v.reportsOf(sh.id())
	leader, r := reports(sh.leaderView.leader.Store()), s.replicas[sh.id()]
	if sh.whyBlocked() != "" || !leads(leader) || joint(leader.Peers) || peerOn(leader.Peers, s.id()) != nil {
		return nil
	}
	if !sh.mayHost(s.id()) || !sh.entered(r) || !departed(leader, ident.PeerID(r.Peer)) {
		return nil
	}
	var synced tally
	for _, p := range votersOf(leader.Peers) {
		synced.count(checkConfSynced(p, leader, reports(ident.StoreID(p.Store))) == nil)
	}
	if !synced.majority() {
		return nil
	}
	return sealAlone(sh.record)
}

// sealAlone returns an instruction that seals one replica outside a recovery. The driver unseals such a replica as
// soon as it has no other instruction for it.
func sealAlone(record *metapb.Shard) *pdpb.Order {
	seal := &pdpb.Seal{Generation: record.Generation, Attempt: record.GetSeal().GetAttempt()}
	return &pdpb.Order{Shard: record, Step: &pdpb.Order_Seal{Seal: seal}}
}
