package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// This file handles a recovery that coincides with a split. Both update the record of the splitting shard by
// compare-and-swap, so if they race, only one update succeeds (S18). The child of a split is recovered like any
// shard, except that it never starts empty: it must have the data that it inherits from its parent.

// nextGeneration returns the generation that a recovery of the shard would begin, usually the current one plus one.
// If a split has finished copying (READY), its children may already use that number on a minority of stores. The
// result is then one higher, so that routers see the recovered shard as newer than the children.
func (sh *shard) nextGeneration() uint32 {
	if sh.splitState() == metapb.SplitState_SPLIT_STATE_READY {
		return sh.record.Generation + 2
	}
	return sh.record.Generation + 1
}

const recoveryComesFirst = "the shard lost its majority and had to be recovered"

// voidBuilding abandons a split that is still copying data (BUILDING) when a recovery begins. It takes the shard
// record that is about to be written, and returns it with that change.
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

// newestParent finds the most advanced replica of the parent from which sh was split. It searches only the connected
// stores of sh. It returns that replica's store and report, or zero and nil.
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

// rescue handles a shard that was created by a split, if no connected store has its data (S17). It returns an
// instruction for store s to copy the data from the parent shard again. The store's replica of the parent must be
// complete up to the split, unless an administrator has forced the recovery. The result is nil if s has nothing to
// do.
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

// A forced recovery can restore a shard from its parent, the shard that it was split from. rescuedVoters returns the
// voters for such a recovery, and nil for any other. All sealed stores become voters, because the parent's data does
// not show membership changes after the split.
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

// describeRescue is part of the dry run of a forced recovery, for a shard whose data no connected store has. It
// reports whether the data can be copied from the shard that this one was split from. If so, it adds this plan and
// the writes that would be lost to the response r.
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
