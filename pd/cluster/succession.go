package cluster

import (
	"cmp"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// This file decides what becomes of a store whose address another data directory has taken (R75).
//
// A store that begins empty at the address of another one joins its line. Only one store of a line can
// run at that address, so the others need not be waited for: they count as down, and repair begins.
// That works in both directions, because the old disk may only have been unmounted.
//
// Silence proves nothing about a store's data. So the silent store stays a member, which recoveries
// wait for, and it is removed only after it has left every shard in the usual way (R23).

// CompletedSuccessions lists the stores that have a successor and are no longer needed.
func (v *View) CompletedSuccessions(now time.Time) []ident.StoreID {
	var ids []ident.StoreID
	for _, s := range v.sortedStores() {
		if v.successorOf(s, now) != nil && v.unsettled(now) == "" && v.leftToRebuild(s) == 0 {
			ids = append(ids, s.id())
		}
	}
	return ids
}

// successorOf returns the store that has last run in the place of a silent one, or nil. Two stores that
// have reported side by side are two processes, one of which advertises a wrong address.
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

// leftToRebuild counts the shards that still miss a store. Repair sometimes removes a lost voter before
// it adds the new one, and no record says whose place is open then. So any shard with two voters counts.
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
