package cluster

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/coverage"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The checks before a replacement prove that the other stores hold what the replaced store has acknowledged in the
// cluster's present history. The store's files may belong to another history, though. For example, a cluster that was
// started from volume snapshots takes the original volumes for outdated copies. So the files are judged separately,
// by the summary that the store sends. They are judged again at each request, because a later recovery can lose
// writes that the files have (R66).

// JudgeFiles returns either a reason to delete the files of a replaced store now, or a reason to keep them for an
// administrator. If both are empty, the files stay until the rebuild has advanced. The argument diskStop is the
// fraction up to which placement fills a disk.
func (r Replacements) JudgeFiles(req *pdpb.CheckRebuiltRequest, diskStop float64, now time.Time) (deleteReason, keepReason string) {
	if r.view.unsettled(now) != "" {
		return "", ""
	}
	if why := r.whyOtherHistory(req); why != "" {
		return "", why
	}
	if why := r.whyUncovered(req.Summary); why != "" {
		return "", why
	}
	switch left, safe := r.rebuildLeft(req, now); {
	case !safe:
	case left.shards == 0:
		return "all replicas are rebuilt", ""
	case r.lacksRoom(req, left.bytes, diskStop):
		return "the rebuild needs their disk space", ""
	}
	return "", ""
}

// whyOtherHistory says why a replaced store's files may not belong to the history that the cluster serves, or returns
// "". The files record the last state that they have seen of each store. Every store's registered directory must
// descend from that state.
func (r Replacements) whyOtherHistory(req *pdpb.CheckRebuiltRequest) string {
	s, summary := r.view.stores[ident.StoreID(req.Store)], req.Summary
	switch {
	case !s.wasReplaced():
		return fmt.Sprintf("it belongs to store %d, of whose replacement the placement driver has no record", req.Store)
	case summary == nil:
		return "it has no readable summary, so its history is unknown"
	case r.view.Level() < level.Repair:
		return fmt.Sprintf("it cannot be compared with the other stores below feature level %d", level.Repair)
	case summary.HasKeptCopies:
		return "it contains copies of shards that were kept before"
	case !lineage.SameBranch(s.record, summary.Boots):
		return fmt.Sprintf("it is not known to be an earlier state of the directory on which store %v last ran, and may have later writes", s.id())
	case summary.ReliesOnLog && !lineage.HasRegistered(s.record, summary.Boots):
		return "it is an old copy whose Raft log on disk may have writes that its database does not show"
	}
	for _, id := range slices.Sorted(maps.Keys(summary.Witnessed)) {
		other, seen := r.view.stores[ident.StoreID(id)], summary.Witnessed[id]
		if other.wasRemoved() && seen.GetBoot() > other.record.Boot {
			continue // The removed store has restarted, and reached its peers before its registration was refused.
		}
		if other == nil || !lineage.Holds(other.record, seen) {
			return fmt.Sprintf("it has seen a state of store %d that this store is not known to have any more", id)
		}
	}
	return ""
}

// whyUncovered says why the directory may have writes that the cluster has lost, or returns "". The directory
// must belong to the cluster's own history.
func (r Replacements) whyUncovered(summary *metapb.DirectorySummary) string {
	for _, id := range slices.Sorted(maps.Keys(summary.Generations)) {
		if r.view.anyShard(ident.ShardID(id)) == nil {
			return fmt.Sprintf("it has a replica of shard %d, of which the placement driver has no record", id)
		}
	}
	for _, sh := range r.view.sortedShards() {
		generation := r.generationIn(summary, sh)
		if generation == 0 {
			continue
		}
		// The summary has no log positions, so treat the copy like one whose position is unreadable.
		state := &metapb.CopyState{Shard: sh.record.Id, Generation: generation, Unreadable: true}
		if !coverage.Judge(state, coverage.Others{Shard: sh.record, Continuous: true}).Covered {
			return fmt.Sprintf("it has writes of generation %d that shard %v may have lost on its way to generation %d", generation, sh.id(), sh.record.Generation)
		}
	}
	return ""
}

// generationIn returns the generation of the replica in which a data directory holds a shard's keys. That replica may
// belong to an ancestor of the shard, from before a split. The result is zero if the directory has no such replica.
func (r Replacements) generationIn(summary *metapb.DirectorySummary, sh *shard) uint32 {
	for ; sh != nil; sh = r.view.anyShard(ident.ShardID(sh.record.Parent)) {
		if generation := summary.Generations[sh.record.Id]; generation != 0 {
			return generation
		}
	}
	return 0
}

// rebuildWork counts the shards that lack a voter, and how many bytes of these shards the new store may yet receive.
type rebuildWork struct {
	shards int
	bytes  uint64
}

// rebuildLeft returns what remains to be rebuilt, and whether every shard has a majority that runs undamaged. A shard
// without such a majority may need a forced recovery. All shards are checked, because the summary of the replaced
// store's files may lack its newest replica.
func (r Replacements) rebuildLeft(req *pdpb.CheckRebuiltRequest, now time.Time) (left rebuildWork, safe bool) {
	wanted := min(r.view.targetVoters(), len(r.view.StoreIDs()))
	for _, sh := range r.view.sortedShards() {
		leader := r.leaderOf(sh, now)
		if leader == nil {
			return left, false
		}
		good := len(r.goodVoters(leader, now))
		if 2*good <= len(votersOf(leader.Peers)) {
			return left, false
		}
		if good >= wanted && !involves(sh, ident.StoreID(req.Store)) {
			continue
		}
		left.shards++
		if r.view.reportsOf(sh.id())(ident.StoreID(req.Holder)).GetApplied() == 0 {
			left.bytes += leader.Bytes
		}
	}
	return left, true
}

// lacksRoom reports whether the new store's disk is too full for the given number of further bytes, by the limit of
// placement or by the store's own reserve.
func (r Replacements) lacksRoom(req *pdpb.CheckRebuiltRequest, bytes uint64, diskStop float64) bool {
	holder := r.view.stores[ident.StoreID(req.Holder)]
	if holder == nil || holder.stats.GetCapacityBytes() == 0 {
		return false
	}
	unusable := max(req.ReserveBytes, uint64((1-diskStop)*float64(holder.stats.CapacityBytes)))
	return holder.stats.AvailableBytes < bytes+unusable
}
