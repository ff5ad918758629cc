package cluster

import (
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Stores rebuild their suspended replicas by themselves (R46). The placement driver only reports how that goes.

// rebuildStalledAfter is how long a store may wait for a snapshot before health asks for an administrator.
const rebuildStalledAfter = 2 * time.Minute

// noteRebuild records the time of each step: a suspension, a part of a snapshot, or a finished rebuild.
func (s *store) noteRebuild(was, r *pdpb.ReplicaReport, now time.Time) {
	if was.GetRebuilding() != r.Rebuilding || r.Rebuilding && r.Receiving != nil {
		s.rebuildAdvancedAt = now
	}
}

// findRebuilds reports the suspended replicas of each store that wait for a snapshot.
func findRebuilds(v *View, now time.Time) (all []Issue) {
	for _, s := range v.sortedStores() {
		var healing, stuck, unsynced []ident.ShardID
		queued := false
		for _, id := range slices.Sorted(maps.Keys(s.replicas)) {
			switch sh := v.shards[id]; {
			case sh == nil, !v.connected(s, now):
			case s.replicas[id].SyncLagWaived:
				unsynced = append(unsynced, id)
			case !s.replicas[id].Rebuilding:
			case sh.hasGoodCopy(v, now):
				healing = append(healing, id)
				queued = queued || s.replicas[id].RoomNeeded > 0 || sh.feedsOtherThan(v, s, now)
			default:
				stuck = append(stuck, id)
			}
		}
		if len(unsynced) > 0 {
			all = append(all, s.syncLagIssue(unsynced))
		}
		if len(stuck) > 0 {
			issue := s.rebuildIssue(stuck, "cannot be rebuilt, because no good copy is running")
			issue.Outage = true
			all = append(all, issue.do("start the other stores of the shard; if none has a good copy, see docs/operations/disasters.md"))
		}
		if len(healing) == 0 {
			continue
		}
		issue := s.rebuildIssue(healing, "must be rebuilt from a good copy")
		if stalled := now.Sub(s.rebuildAdvancedAt); stalled > rebuildStalledAfter && !queued {
			issue = issue.do("no snapshot has arrived for %s; check the store's log and its free space, or replace it", inWords(stalled))
		}
		all = append(all, issue)
	}
	return all
}

func (s *store) rebuildIssue(shards []ident.ShardID, state string) Issue {
	issue := issuef("%s on store %v %s (%s)", replicasInWords(shards), s.id(), state, s.replicas[shards[0]].Suspended)
	issue.Kind = pdpb.FindingReplicaRebuilding
	issue.Store = s.id()
	issue.Shard = shards[0]
	return issue
}

func (s *store) syncLagIssue(led []ident.ShardID) Issue {
	issue := issuef("the new writes of %s on store %v reach no majority of disks until a damaged copy is rebuilt; "+
		"a power failure together with the loss of that store's disk can lose them", replicasInWords(led), s.id())
	issue.Kind = pdpb.FindingSyncLagWaived
	issue.Store = s.id()
	issue.Shard = led[0]
	return issue
}

// feedsOtherThan reports whether a rebuild on the store waits for the snapshot of another member (R73).
func (sh *shard) feedsOtherThan(v *View, waiting *store, now time.Time) bool {
	return slices.ContainsFunc(storeIDs(sh.record.Stores), func(id ident.StoreID) bool {
		s := v.stores[id]
		return s != waiting && v.connected(s, now) && s.reportOf(sh).GetReceiving() != nil
	})
}

// hasGoodCopy reports whether a replica that is not suspended could send a snapshot.
func (sh *shard) hasGoodCopy(v *View, now time.Time) bool {
	return slices.ContainsFunc(storeIDs(sh.record.Stores), func(id ident.StoreID) bool {
		s := v.stores[id]
		return v.connected(s, now) && acts(s.replicas[sh.id()]) && s.replicas[sh.id()].Suspended == ""
	})
}
