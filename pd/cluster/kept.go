package cluster

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// CountKeptCopies counts the copies of replica data that stores have set aside for an administrator (R65). The count
// comes from the stores, which list their copies in every report.
func (v *View) CountKeptCopies() (n int) {
	for _, s := range v.stores {
		if !s.wasRemoved() {
			n += len(s.stats.GetKept())
		}
	}
	return n
}

// CheckReachable returns why a call cannot reach a store, or nil.
func (v *View) CheckReachable(id ident.StoreID, now time.Time) error {
	switch s := v.stores[id]; {
	case s == nil || s.record.State == metapb.StoreState_STORE_STATE_REMOVED:
		return fmt.Errorf("there is no store %v", id)
	case !v.connected(s, now) && !v.unheard(s, now):
		return fmt.Errorf("store %v is not connected: start it, and try again", id)
	}
	return nil
}

// heldByChildren takes a shard that has split, and returns an index in that shard's log. Both children have the
// parent's writes up to this index. Normally it is the parent's last index. It is lower if a forced recovery has
// restarted a child from older data (S17).
func (v *View) heldByChildren(parent *shard) uint64 {
	held := parent.record.Split.GetEndIndex()
	for _, id := range parent.record.Split.ChildIDs() {
		if child := v.anyShard(ident.ShardID(id)); child != nil {
			for _, base := range child.record.Formation.Bases() {
				held = min(held, base.Index)
			}
		}
	}
	return held
}

// discardInstruction tells a store to remove a replica. The last argument is the highest log index that the other
// replicas are known to have. If the replica has applied more than that, the store keeps its data (R63).
func discardInstruction(sh *shard, peer, held uint64) *pdpb.Order {
	return &pdpb.Order{Shard: sh.record, Step: &pdpb.Order_Discard{Discard: &pdpb.Discard{Peer: peer, HeldIndex: &held}}}
}
