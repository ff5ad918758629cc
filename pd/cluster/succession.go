package cluster

import (
	"cmp"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// This file handles a store that starts with a different data directory at another store's address (R75).
//
// The new store is called the successor. Two stores cannot run at one address, so the old store counts as down at
// once, and the repair of its shards begins.
//
// The old store's data may still exist, for example on a disk that failed to mount. If the old store comes back, it
// displaces the successor in turn. A displaced store therefore stays a member of the cluster, and recoveries wait for
// it. It is removed only after it has left every shard in the usual way (R23).

// CompletedSuccessions lists the stores that can be removed after a succession. The succession is complete once no
// shard needs the old store.
func (v *View) CompletedSuccessions(now time.Time) []ident.StoreID {
	var ids []ident.StoreID
	for _, s := range v.sortedStores() {
		if v.successorOf(s, now) != nil && v.unsettled(now) == "" && v.leftToRebuild(s) == 0 {
			ids = append(ids, s.id())
		}
	}
	return ids
}

// successorOf returns the latest store that has taken over the address of the disconnected store s, or nil.
//
// Only a store that connected after the last report from s qualifies. A store that ran at the same time as s cannot
// really have had the same address. One of the two was misconfigured.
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

// leftToRebuild counts the shards that still need a replacement for their replica on the store s.
//
// A repair sometimes removes a lost voter before it adds the replacement. The driver then cannot tell whether the
// lost voter was on s. To be safe, it counts every shard that has two voters and needs a third.
func (v *View) leftToRebuild(s *store) (n int) {
	if isRemoved(s.record) {
		return len(s.hosts)
	}
	needsThird := v.targetVoters() > 2
	for _, sh := range v.shards {
		if involves(sh, s.id()) || (needsThird && len(votersOf(sh.leaderView.peers)) == 2) {
			n++
		}
	}
	return n
}
