package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Successions decides what becomes of a store whose address another data directory has taken (R75).
//
// A store that begins empty at the address of another one joins its line. Only one store of a line can
// run at that address, so the others need not be waited for: they count as down, and repair begins.
// That works in both directions, because the old disk may only have been unmounted.
//
// Silence proves nothing about a store's data. So the silent store stays a member, which recoveries
// wait for, and it is removed only after it has left every shard in the usual way (R23).
type Successions struct{ view *View }

// SuccessionsIn returns the successions of a view.
func SuccessionsIn(v *View) Successions { return Successions{v} }

// Completed lists the stores that have a successor and are no longer needed.
func (u Successions) Completed(now time.Time) []ident.StoreID {
	var ids []ident.StoreID
	for _, s := range u.view.sortedStores() {
		if u.successorOf(s, now) != nil && u.view.unsettled(now) == "" && u.leftToRebuild(s) == 0 {
			ids = append(ids, s.id())
		}
	}
	return ids
}

// successorOf returns the store that has last run in the place of a silent one, or nil. Two stores that
// have reported side by side are two processes, one of which advertises a wrong address.
func (u Successions) successorOf(s *store, now time.Time) (successor *store) {
	if isRemoved(s.record) || u.view.connected(s, now) {
		return nil
	}
	lastSeen := cmp.Or(s.lastReport, s.joined)
	for _, other := range u.view.stores {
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
func (u Successions) leftToRebuild(s *store) (n int) {
	if isRemoved(s.record) {
		return len(s.hosts)
	}
	needsThird := u.view.targetVoters() > 2
	for _, sh := range u.view.shards {
		if involves(sh, s.id()) || needsThird && len(votersOf(sh.leaderView.peers)) == 2 {
			n++
		}
	}
	return n
}

// issue needs no action. Other issues say if repair cannot go on.
func (u Successions) issue(s *store, now time.Time) Issue {
	issue := issuef("store %v runs at %s in place of store %v, on another data directory (replicas left to rebuild: %d); "+
		"if the disk of store %[3]v is only not mounted, mount it and restart the process",
		u.successorOf(s, now).id(), s.record.Addr, s.id(), u.leftToRebuild(s))
	issue.Kind, issue.Store = pdpb.FindingStoreSucceeded, s.id()
	return issue
}

// isUnderWay reports whether the stores at one address are a line of which at most one runs.
func (u Successions) isUnderWay(ids []ident.StoreID) bool {
	var last *store
	for _, id := range ids {
		if s := u.view.stores[id]; last == nil || s.fullReportAt.After(last.fullReportAt) {
			last = s
		}
	}
	return !slices.ContainsFunc(ids, func(id ident.StoreID) bool {
		s := u.view.stores[id]
		return !isSameLine(s.record, last.record) || s != last && s.lastReport.After(last.fullReportAt)
	})
}
