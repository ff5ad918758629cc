package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// maxKeptShardsNamed bounds the shards that one issue lists.
const maxKeptShardsNamed = 32

// Kept answers questions about the copies that stores keep for an administrator (R65). The stores own
// that state, and each report repeats it.
type Kept struct{ view *View }

// KeptIn returns the kept copies of a view.
func KeptIn(v *View) Kept { return Kept{v} }

// on lists the copies that a store has last reported. A removed store has none.
func (k Kept) on(id ident.StoreID) []*pdpb.KeptCopy {
	s := k.view.stores[id]
	if s == nil || s.record.State == metapb.StoreState_STORE_STATE_REMOVED {
		return nil
	}
	return s.stats.GetKept()
}

// Count returns the number of copies on all stores.
func (k Kept) Count() (n int) {
	for id := range k.view.stores {
		n += len(k.on(id))
	}
	return n
}

// CheckReachable returns why a call cannot reach a store, or nil.
func (k Kept) CheckReachable(id ident.StoreID, now time.Time) error {
	switch s := k.view.stores[id]; {
	case s == nil || s.record.State == metapb.StoreState_STORE_STATE_REMOVED:
		return fmt.Errorf("there is no store %v", id)
	case !k.view.connected(s, now) && !k.view.unheard(s, now):
		return fmt.Errorf("store %v is not connected: start it, and try again", id)
	}
	return nil
}

// issues has one issue for each store, because one incident can leave a copy of each of its shards.
func (k Kept) issues() (all []Issue) {
	for _, s := range k.view.sortedStores() {
		copies := k.on(s.id())
		if len(copies) == 0 {
			continue
		}
		first := copies[0]
		issue := issuef("store %v keeps %s, a copy of %s that may hold acknowledged writes which the cluster lacks, because %s",
			s.id(), first.Name, keptShardsInWords(copies), first.Reason)
		if len(copies) > 1 {
			issue = issuef("store %v keeps %d copies of %s that may hold acknowledged writes which the cluster lacks; the first is %s, because %s",
				s.id(), len(copies), keptShardsInWords(copies), first.Name, first.Reason)
		}
		issue = issue.do("save its keys with `miructl kept backup %[1]v %[2]s kept-%[1]v-%[2]s`, restore those that you need, "+
			"and then run `miructl kept discard %[1]v %[2]s` (docs/operations/kept-copies.md)", s.id(), first.Name)
		issue.Kind, issue.Store = pdpb.FindingKeptCopy, s.id()
		all = append(all, issue)
	}
	return all
}

func keptShardsInWords(copies []*pdpb.KeptCopy) string {
	var ids []uint64
	for _, c := range copies {
		ids = append(ids, c.Shards...)
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	switch len(ids) {
	case 0:
		return "unknown shards"
	case 1:
		return fmt.Sprintf("shard %d", ids[0])
	}
	var words []string
	for _, id := range ids {
		words = append(words, fmt.Sprint(id))
	}
	if more := len(ids) - maxKeptShardsNamed; more > 0 {
		words = append(words[:maxKeptShardsNamed], fmt.Sprintf("%d more", more))
	}
	last := len(words) - 1
	return "shards " + strings.Join(words[:last], ", ") + " and " + words[last]
}

// heldByChildren returns how much of an ended parent's log its children hold. That is all of it, unless
// a forced recovery has begun a child from an older state of the parent (S17).
func (k Kept) heldByChildren(parent *shard) uint64 {
	held := parent.record.Split.GetEndIndex()
	for _, id := range parent.record.Split.ChildIDs() {
		if child := k.view.anyShard(ident.ShardID(id)); child != nil {
			for _, base := range child.record.Formation.Bases() {
				held = min(held, base.Index)
			}
		}
	}
	return held
}

// discardInstruction removes a replica. The store deletes its data only if that ends at or before held (R63).
func discardInstruction(sh *shard, peer, held uint64) *pdpb.Order {
	return &pdpb.Order{Shard: sh.record, Step: &pdpb.Order_Discard{Discard: &pdpb.Discard{Peer: peer, HeldIndex: &held}}}
}
