package cluster

import (
	"cmp"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// This file decides what becomes of a store when a store with a different data directory starts at its address (R75).
//
// A store that starts empty at another store's address becomes that store's successor. Only one of them can run at
// the address, so the old store counts as down at once, and the repair of its shards begins. The old store can also
// come back and displace its successor, because its disk may only have been unmounted.
//
// A store that has stopped reporting may still have its data. So the displaced store stays a member of the cluster,
// and recoveries wait for it. It is removed only after it has left every shard in the usual way (R23).

// CompletedSuccessions lists the stores that can be removed after a succession. In a succession, a new store takes
// over an old store's address. The succession is complete once no shard needs the old store.
func (v *View) CompletedSuccessions(now time.Time) []ident.StoreID {
	var ids []ident.StoreID
	for _, s := range v.sortedStores() {
		if v.successorOf(s, now) != nil && v.unsettled(now) == "" && v.leftToRebuild(s) == 0 {
			ids = append(ids, s.id())
		}
	}
	return ids
}

// successorOf returns the store that has taken over the address of the silent store s, or nil. If there are several,
// it returns the latest.
//
// A successor must have connected after s was last heard from. Two stores cannot run at one address at once. If their
// reports overlap in time, one of them merely advertises a wrong address.
func (v *View) successorOf(s *store, now time.Time) (successor *store) {
	if isRemoved(s.record) || v.connected(s, now) {
		return nil
	}
	lastSeen := cmp.Or(s.lastReport, s.joined)
	for _, other := range v.stores {
		if isSameLine(s.record, other.record) && !isRemoved(other.record) && other.fullReportAt.After(lastSeen) {
			successor, lastSeen = other, other.fullReportAt
		}
	}
	return successor
}

func isRemoved(s *metapb.Store) bool { return s.State == metapb.StoreState_STORE_STATE_REMOVED }

func isSameLine(a, b *metapb.Store) bool {
	return a.Addr == b.Addr && cmp.Or(a.Line, a.Id) == cmp.Or(b.Line, b.Id)
}

// leftToRebuild counts the shards that have yet to replace their replica on the given store.
//
// A repair sometimes removes a lost voter before it adds the replacement, and nothing records which store had that
// voter. So the count also includes every shard that has two voters and needs a third.
func (v *View) leftToRebuild(s *store) (n int) {
	if isRemoved(s.record) {
		return len(s.hosts)
	}
	needsThird := v.targetVoters() > 2
	for _, sh := range v.shards {
		if involves(sh, s.id()) || needsThird && len(votersOf(sh.leaderView.peers)) == 2 {
			n++
		}
	}
	return n
}
