package cluster

import (
	"cmp"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// This file decides what becomes of a store whose address another data directory has taken (R75).
//
// A store that starts empty at the address of another store joins that store's line of succession. Only one store of
// a line can run at that address, so the others count as down at once, and repair begins. The old store can also
// displace the new one again, because its disk may only have been unmounted.
//
// Silence proves nothing about a store's data. So the silent store stays a member, and recoveries wait for it. It is
// removed only after it has left every shard in the usual way (R23).

// CompletedSuccessions lists the stores whose address another store has taken, and which no shard needs any more.
func (v *View) CompletedSuccessions(now time.Time) []ident.StoreID {
	var ids []ident.StoreID
	for _, s := range v.sortedStores() {
		if v.successorOf(s, now) != nil && v.unsettled(now) == "" && v.leftToRebuild(s) == 0 {
			ids = append(ids, s.id())
		}
	}
	return ids
}

// successorOf returns the store that most recently ran at the address of the given silent store, or nil. A store that
// was reporting at the same time as the given store does not count. The two are then separate processes, and one of
// them advertises a wrong address.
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

// leftToRebuild counts the shards that have yet to replace their replica on the given store. The repair scheduler
// sometimes removes a lost voter before it adds the replacement, and no record then says which store had the lost
// voter. So any shard that has two voters and needs a third counts as well.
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
