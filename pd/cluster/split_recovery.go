package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A recovery and a split both change the parent's record by compare-and-swap, so one of them comes first (S18). The
// child of a split is recovered like any shard. But a child never starts empty, because its data comes from its
// parent.

// nextGeneration returns the generation that a recovery of the shard would begin. If a split is READY, one number is
// skipped, because the children may already run with that number on a minority of stores. The recovered parent needs
// a higher generation than the children, so that routers prefer the parent.
func (sh *shard) nextGeneration() uint32 {
	if sh.splitState() == metapb.SplitState_SPLIT_STATE_READY {
		return sh.record.Generation + 2
	}
	return sh.record.Generation + 1
}

const recoveryComesFirst = "the shard lost its majority and had to be recovered"

// voidBuilding takes the record that begins a recovery. If that record has a split in the state BUILDING, the result
// has the split abandoned.
func voidBuilding(next *metapb.Shard, now time.Time) *metapb.Shard {
	if next.GetSplit().GetState() != metapb.SplitState_SPLIT_STATE_BUILDING {
		return next
	}
	return voided(next, recoveryComesFirst, now)
}

// voidReady abandons a READY split in the record that completes a recovery. That is safe: no store in the recovery
// had proof that the parent ended, so no child can have had a majority.
func voidReady(next *metapb.Shard, now time.Time) *metapb.Shard {
	if next.GetSplit().GetState() != metapb.SplitState_SPLIT_STATE_READY {
		return next
	}
	next.Version += 2
	return voided(next, recoveryComesFirst, now)
}

// stateless reports whether the shard is the child of a split, and no connected store has any state of it.
func (v *View) stateless(sh *shard, now time.Time) bool {
	if v.splits[ident.ShardID(sh.record.Parent)] == nil {
		return false
	}
	return !slices.ContainsFunc(storeIDs(sh.record.Stores), func(id ident.StoreID) bool {
		s := v.stores[id]
		return v.connected(s, now) && s.record.State != metapb.StoreState_STORE_STATE_REMOVED && s.replicas[sh.id()].GetApplied() > 0
	})
}

// newestParent looks among the connected stores of a split's child for the store whose replica of the parent has the
// highest applied index. It returns that store and its report of the parent, or zero and nil.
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

// rescue returns the instruction that makes a store copy a split's child from the store's replica of the parent. That
// is done only if the child cannot get its state in any other way (S17). The parent's replica must have applied the
// split, unless an administrator has forced a recovery.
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

// rescuedVoters returns the next voters of a split's child whose forced recovery starts from a copy of the parent.
// All sealed stores become voters, because such a copy does not reflect the child's later membership changes. The
// result is nil for any other recovery.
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

// describeRescue extends the dry run of a recovery, for the child of a split that has no state. It describes how the
// child would be copied from its parent, and reports whether such a copy is possible.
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
