package cluster

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A replica moves from an old store to a new store in these steps (R23):
//
//  1. The driver adds the new store to the shard's record in etcd, before it sends any instruction.
//  2. A Create instruction gives the new store an empty replica. Any replica of an earlier generation is deleted.
//  3. A Change instruction, which carries a fence, makes the Raft group add the new store and remove the old one.
//  4. MayLeave checks that the removal is permanent. No delayed instruction can undo it, and no voter can forget it.
//  5. The driver removes the old store from the shard's record.
//  6. A Discard instruction makes the old store delete its data.
//
// If step 4 cannot end, the old store may return instead (moving_return.go).
//
// A new leading driver can resume at any step, from etcd and the stores' reports alone. The schedulers decide which
// stores join and leave. View.Instructions derives Create and Discard from the shard's record.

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

// moveInstruction returns the instruction for a store that is not in the shard's Raft group. If the shard's record
// lists the store, the instruction is to create a replica. If not, it is to discard any leftover replica.
//
// Both instructions may delete data, so they must never go to a member. moveInstruction therefore returns nil until
// the shard's leader has reported the members. The other sources are unreliable:
//   - The record may omit a member, if etcd was restored from an old copy.
//   - A store's report briefly omits a replica that is being sealed.
func (sh *shard) moveInstruction(s *store, r *pdpb.ReplicaReport) *pdpb.Order {
	leaderTold := sh.leaderView.conf.generation == sh.record.Generation
	member := peerOn(sh.leaderView.peers, s.id()) != nil
	switch {
	case sh.record.Generation == 0 || member || !leaderTold:
	case sh.mayHost(s.id()) && (r == nil || !sh.entered(r)):
		return &pdpb.Order{Shard: sh.record, Step: &pdpb.Order_Create{Create: &pdpb.Create{}}}
	case !sh.mayHost(s.id()) && r != nil:
		// The store has a leftover replica, so tell it to discard that replica. No write is lost: the replica applied
		// nothing after its removal from the group, and the remaining members have the log up to that point.
		return discardInstruction(sh, r.Peer, sh.leaderView.conf.index)
	}
	return nil
}

// Waits reports whether a replica waits to join the shard's Raft group in the current generation. A delayed
// instruction can create a replica for an earlier generation. That replica does not count, because it would receive
// no messages.
func Waits(r *pdpb.ReplicaReport, record *metapb.Shard) bool {
	return r.GetState() == pdpb.ReplicaState_REPLICA_STATE_WAITING && r.GetEpoch().GetGeneration() == record.Generation
}

// admission returns an instruction that tells the shard's leader to let a replica rejoin the group. It returns nil if
// no replica is waiting to rejoin.
//
// Usually a replica sends its join request straight to the members that it knows (R7). It needs the driver's help if
// all those members were replaced while its store was down.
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

// MayLeave returns nil if a store may be removed from the shard's record. Otherwise it returns the reason.
//
// The fence keeps a delayed instruction from adding the store back. So it must be higher than the fence of every
// instruction that has added the store. It must also come from this driver's current term as leader.
func (v *View) MayLeave(id ident.ShardID, leaving ident.StoreID, fence *metapb.Fence) error {
	sh := v.shards[id]
	if sh == nil {
		return fmt.Errorf("there is no shard %v", id)
	}
	reports := v.reportsOf(id)
	// The store's copy is not surplus while a voter's is damaged. A store that is away is not waited for, because a
	// recovery would have to wait for it too.
	if r := reports(leaving); r.GetApplied() > 0 && r.Suspended == "" && !v.stores[leaving].absent {
		for _, p := range votersOf(sh.leaderView.peers) {
			if reports(ident.StoreID(p.Store)).GetSuspended() != "" {
				return fmt.Errorf("shard %v: the copy of voter %v is damaged", id, ident.PeerID(p.Id))
			}
		}
	}
	return MayLeave(sh.record, leaving, fence, sh.leaderView.leader.Store(), reports)
}

// LeadersConfIndex returns the index of the configuration that [View.MayLeave] checks, or zero if no leader reports.
func (v *View) LeadersConfIndex(id ident.ShardID) uint64 {
	sh := v.shards[id]
	if sh == nil {
		return 0
	}
	return v.reportsOf(id)(sh.leaderView.leader.Store()).GetConfIndex()
}

func (v *View) reportsOf(id ident.ShardID) Reports {
	return func(store ident.StoreID) *pdpb.ReplicaReport {
		if s := v.stores[store]; s != nil && s.hasFullReport {
			return s.replicas[id]
		}
		return nil
	}
}

// MayLeave decides from the reports of the shard's leader and voters whether a store may be removed from the shard's
// record (R23). All of these must hold:
//
//   - The leader's configuration is not joint, and does not include the store.
//   - The leader has applied the given fence or a higher one. So no earlier instruction can bring the store back.
//   - Every voter has applied and synced the leader's configuration. So any recovery of the shard knows that the
//     store has left.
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
