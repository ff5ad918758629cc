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

// This file decides when the old files of a replaced store may be deleted.
//
// Before a replacement, the driver checks that other stores hold all writes of the running cluster. But the files may
// contain writes that the running cluster does not know. For example, all stores but one are restored from volume
// snapshots. The remaining store looks outdated, although only it has the writes made after the snapshots.
//
// So the store asks before it deletes the files, and sends a summary of them. The driver checks the summary again
// each time the store asks. A recovery may meanwhile have lost writes that the files still have (R66).

// JudgeFiles decides what to do with the data files that a replaced store has left behind. It returns either a reason
// to delete them, or a reason to keep them for an administrator. If both are empty, it is too early to decide.
//
// The files normally stay until all replicas are rebuilt. They go earlier if the rebuild would fill the disk beyond
// the fraction diskStop.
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

// whyOtherHistory checks that a replaced store's files are just an earlier state of the running cluster. It returns
// "" if they are, and otherwise the reason for doubt.
//
// For example, the files include the last known state of every other store. If one of those stores has since been
// restored to an older state, the files may have writes that the cluster lacks.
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
			// The summary shows a higher boot number for this removed store than etcd does. That is harmless, so skip
			// the store. It has merely restarted after its removal: its peers saw the new boot, but the driver
			// refused to record it.
			continue
		}
		if other == nil || !lineage.Holds(other.record, seen) {
			return fmt.Sprintf("it has seen a state of store %d that this store is not known to have any more", id)
		}
	}
	return ""
}

// whyUncovered says why a replaced store's directory may have writes that the cluster has lost, or returns "". The
// caller must first have checked with whyOtherHistory that the directory has not diverged from the cluster.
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
		// The old directory has a replica of this shard. Check that no recovery has lost writes since that replica's
		// generation. The summary lacks the replica's applied index, so set Unreadable to make Judge decide by the
		// generation alone.
		state := &metapb.CopyState{Shard: sh.record.Id, Generation: generation, Unreadable: true}
		if !coverage.Judge(state, coverage.Others{Shard: sh.record, Continuous: true}).Covered {
			return fmt.Sprintf("it has writes of generation %d that shard %v may have lost on its way to generation %d", generation, sh.id(), sh.record.Generation)
		}
	}
	return ""
}

// generationIn returns the generation of a data directory's replica of the shard. If the directory predates a split,
// it uses the replica of the shard's nearest ancestor. The result is zero if the directory has neither.
func (r Replacements) generationIn(summary *metapb.DirectorySummary, sh *shard) uint32 {
	for ; sh != nil; sh = r.view.anyShard(ident.ShardID(sh.record.Parent)) {
		if generation := summary.Generations[sh.record.Id]; generation != 0 {
			return generation
		}
	}
	return 0
}

// rebuildWork is what remains to be done after a store's replacement: the number of shards that lack a voter, and the
// bytes that the replacing store may yet receive for them.
type rebuildWork struct {
	shards int
	bytes  uint64
}

// rebuildLeft returns what remains to be rebuilt after a store's replacement. "safe" is false if some shard lacks a
// leader or a healthy majority, and so may need a forced recovery.
//
// It checks every shard of the cluster. The replaced store's list of its replicas is not enough, because the newest
// replica may be missing from it.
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

// lacksRoom reports whether the calling store's disk cannot take the given number of additional bytes. The disk's
// usage must stay within the fraction diskStop, and req.ReserveBytes must stay free.
func (r Replacements) lacksRoom(req *pdpb.CheckRebuiltRequest, bytes uint64, diskStop float64) bool {
	holder := r.view.stores[ident.StoreID(req.Holder)]
	if holder == nil || holder.stats.GetCapacityBytes() == 0 {
		return false
	}
	unusable := max(req.ReserveBytes, uint64((1-diskStop)*float64(holder.stats.CapacityBytes)))
	return holder.stats.AvailableBytes < bytes+unusable
}
