package cluster

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func (v *View) splitInstruction(sh *shard, s *store) *pdpb.Order {
	split := sh.record.Split
	if !split.Pending() || sh.sealing() || sh.ahead() || !sh.mayHost(s.id()) {
		return nil
	}
	instr, conf := &pdpb.Order{Shard: sh.record}, s.replicas[sh.id()].GetConfIndex()
	building := split.State == metapb.SplitState_SPLIT_STATE_BUILDING
	switch {
	case building && v.splitReport(sh, s.id()) == nil:
		instr.Step = &pdpb.Order_PrepareSplit{PrepareSplit: &pdpb.PrepareSplit{}}
	case !sh.ledBy(s.replicas[sh.id()]):
		return nil
	case !building && split.CancelReason != "":
		above := &metapb.Fence{Term: split.Fence.GetTerm(), Number: split.Fence.GetNumber() + 1}
		instr.Step = &pdpb.Order_RaiseFence{RaiseFence: &pdpb.RaiseFence{Fence: above}}
	case !sh.votersAreStores():
		return nil
	case !building:
		instr.Step = &pdpb.Order_EndShard{EndShard: &pdpb.EndShard{ConfIndex: conf}}
	case v.awaitsMark(sh):
		instr.Step = &pdpb.Order_Mark{Mark: &pdpb.Mark{ConfIndex: conf}}
	default:
		return nil
	}
	return instr
}

// awaitsMark reports whether all stores of the shard are prepared for its split. They then wait for the Mark log
// entry, which makes them all copy the shard at the same log index (S7).
func (v *View) awaitsMark(sh *shard) bool {
	return !slices.ContainsFunc(storeIDs(sh.record.Stores), func(id ident.StoreID) bool {
		return v.splitReport(sh, id).GetStage() != pdpb.SplitStage_SPLIT_STAGE_PREPARED
	})
}

// discards returns instructions for the store to discard replicas that are obsolete after a completed or abandoned
// split. They are ordered by shard.
func (v *View) discards(s *store) (all []*pdpb.Order) {
	leftOver := map[ident.ShardID]*shard{}
	for id, r := range s.replicas {
		if sh := v.dormant[id]; sh != nil && v.isLeftOver(sh, s, r) {
			leftOver[id] = sh
		}
	}
	for _, sh := range sortShards(leftOver) {
		all = append(all, discardInstruction(sh, s.replicas[sh.id()].Peer, v.heldByChildren(sh)))
	}
	return all
}

// isLeftOver reports whether a replica belongs to the parent of a completed split, or to a child of an abandoned
// split.
func (v *View) isLeftOver(sh *shard, s *store, r *pdpb.ReplicaReport) bool {
	if sh.record.Generation > 0 {
		return sh.splitState() == metapb.SplitState_SPLIT_STATE_DONE
	}
	parent := v.anyShard(ident.ShardID(sh.record.Parent))
	switch {
	case parent == nil || parent.ahead():
		return false
	case parent.record.Split.HasChild(sh.record.Id) && parent.splitState() != metapb.SplitState_SPLIT_STATE_VOID:
		return false
	case r.GetEpoch().GetGeneration() == 0:
		return true
	}
	// The store reports that this child of a split has started, but etcd says that it never did. etcd may have been
	// restored from an old copy, and discarding the child could lose data. So keep the replica until both of these
	// hold (S18):
	//   - A recovery of the parent has cancelled the split.
	//   - This store's replica of the parent is gone, or has joined the recovered generation.
	own := s.replicas[parent.id()]
	return parent.record.Version > sh.record.Version && (own == nil || own.GetEpoch().GetGeneration() > r.Epoch.Generation)
}
