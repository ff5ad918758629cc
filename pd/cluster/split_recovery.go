package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// This file handles two cases in which recoveries and splits interact:
//   - A shard needs a recovery while it is splitting. The recovery and the split each update the shard's record by
//     compare-and-swap, so only one of them wins a race (S18).
//   - A child of a split needs a recovery. Unlike other shards, a child never starts empty, because it must have its
//     parent's data.

// nextGeneration returns the generation that a recovery of the shard would begin. It skips one number if a split has
// finished copying (READY). The split's children may already use that number on a minority of stores, and routers
// must see the recovered shard as newer.
func (sh *shard) nextGeneration() uint32 {
	if sh.splitState() == metapb.SplitState_SPLIT_STATE_READY {
		return sh.record.Generation + 2
	}
	return sh.record.Generation + 1
}

const recoveryComesFirst = "the shard lost its majority and had to be recovered"

// voidBuilding is called when a recovery begins, with the shard record that is about to be written. If a split is
// still copying data (BUILDING), the returned record marks that split as abandoned.
func voidBuilding(next *metapb.Shard, now time.Time) *metapb.Shard {
	if next.GetSplit().GetState() != metapb.SplitState_SPLIT_STATE_BUILDING {
		return next
	}
	return voided(next, recoveryComesFirst, now)
}

// voidReady abandons a split when a recovery of the shard completes first. It applies to a split that has finished
// copying, and changes its state from READY to VOID.
//
// This loses no writes. None of the sealed stores had switched to the new shards. The other stores are too few for a
// majority, so the new shards cannot have committed anything.
func voidReady(next *metapb.Shard, now time.Time) *metapb.Shard {
	if next.GetSplit().GetState() != metapb.SplitState_SPLIT_STATE_READY {
		return next
	}
	next.Version += 2
	return voided(next, recoveryComesFirst, now)
}

// stateless reports whether the shard is the child of a split, and no connected store has any of its data. It is
// always false once the split is done and the parent's replicas are discarded.
func (v *View) stateless(sh *shard, now time.Time) bool {
	if v.splits[ident.ShardID(sh.record.Parent)] == nil {
		return false
	}
	return !slices.ContainsFunc(storeIDs(sh.record.Stores), func(id ident.StoreID) bool {
		s := v.stores[id]
		return v.connected(s, now) && s.record.State != metapb.StoreState_STORE_STATE_REMOVED && s.replicas[sh.id()].GetApplied() > 0
	})
}

// newestParent takes a shard that was created by a split, and finds its parent's most advanced replica. It returns
// that replica's store and report, or zero and nil. Only the connected stores of sh are searched.
func (v *View) newestParent(sh *shard, now time.Time) (newest ident.StoreID, report *pdpb.ReplicaReport) {
	parent := v.splits[ident.ShardID(sh.record.Parent)]
	if parent == nil {
		return 0, nil
	}
	for _, id := range storeIDs(sh.record.Stores) {
		r := v.reportsOf(parent.id())(id)
		if v.connected(v.stores[id], now) && r.GetEpoch().GetGeneration() == parent.record.Generation && r.Applied > report.GetApplied() {
			newest, report = id, r
		}
	}
	return newest, report
}

// rescue restores a child of a split when no connected store has the child's data (S17). It returns an instruction
// for store s to copy the data from the parent shard again, or nil if s has nothing to do. Store s must have applied
// the parent's whole log, unless an administrator has forced the recovery.
func (v *View) rescue(sh *shard, s *store) *pdpb.Order {
	r, now := s.replicas[sh.id()], s.lastReport
	if r.GetState() != pdpb.ReplicaState_REPLICA_STATE_SEALED || sh.ahead() || !v.stateless(sh, now) {
		return nil
	}
	due := false
	if sh.record.GetSeal().GetRecovery() != nil {
		source, _ := v.newestParent(sh, now)
		due = source == s.id() && sh.isSealed(r)
	} else if sh.record.FormedBySplit() && sh.hasMember(r.Peer) && now.Sub(sh.lastLed) >= v.timing.Leaderless {
		due = s.replicas[ident.ShardID(sh.record.Parent)].GetEnd().GetParent() == sh.record.Parent
	}
	if !due {
		return nil
	}
	return &pdpb.Order{Shard: sh.record, Step: &pdpb.Order_CopyParent{CopyParent: &pdpb.CopyParent{}}}
}

// rescuedVoters returns the voters for a forced recovery that rebuilds a split's child from its parent's data. For
// other recoveries it returns nil. The child's members may have changed since the split, so the parent's member list
// cannot be used. Instead, every sealed store gets a voter.
func (v *View) rescuedVoters(sh *shard, base sealReport, sealed []sealReport) (voters []*metapb.Peer) {
	parent := v.splits[ident.ShardID(sh.record.Parent)]
	if parent == nil || sh.record.Seal.Recovery == nil || base.generation() != parent.record.Generation+1 || base.Applied > parent.record.Split.EndIndex {
		return nil
	}
	for _, t := range sealed {
		voters = append(voters, &metapb.Peer{Id: t.Peer, Store: uint64(t.store)})
	}
	return voters
}

// describeRescue helps with the dry run of a forced recovery, when no connected store has the shard's data. It
// reports whether the data can be copied from the shard's parent, which was left over from a split. If so, it
// describes this plan in r, including which writes would be lost.
func (v *View) describeRescue(sh *shard, r *pdpb.RecoverShardResponse, now time.Time) bool {
	store, parent := v.newestParent(sh, now)
	if parent == nil {
		return false
	}
	end := v.splits[ident.ShardID(sh.record.Parent)].record.Split.EndIndex
	r.Statement = append(r.Statement, fmt.Sprintf("generation %d would begin with a copy of its parent, "+
		"shard %d, which store %v has applied up to %d; the parent ended at %d",
		sh.nextGeneration(), sh.record.Parent, store, min(parent.Applied, end), end))
	r.Loss = append(r.Loss, fmt.Sprintf("every write to shard %v since the split", sh.id()))
	return true
}
