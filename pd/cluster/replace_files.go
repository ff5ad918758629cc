package cluster

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/coverage"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// This file decides when the old files of a replaced store may be deleted (R66).
//
// The files may contain writes that the running cluster has never seen. Suppose that all stores but one are restored
// from volume snapshots. The remaining store looks outdated and is replaced, although only it has the newest writes.
//
// So the store sends the driver a summary of the files, and asks for permission to delete them. The driver repeats
// its checks at every request, because a recovery between two requests can lose writes that the files still have.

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

// whyOtherHistory says why a replaced store's files may have diverged from the running cluster. It returns "" if the
// files are just an earlier state of this cluster.
//
// One check uses the files' notes on how far each other store had got. If a store has gone back to an older state,
// the files may have writes that the cluster lacks.
func (r Replacements) whyOtherHistory(req *pdpb.CheckRebuiltRequest) string {
	s, summary := r.view.stores[ident.StoreID(req.Store)], req.Summary
	switch {
	case !s.wasReplaced():
		return fmt.Sprintf("it belongs to store %d, of whose replacement the placement driver has no record", req.Store)
	case summary == nil:
		return "it has no readable summary, so its history is unknown"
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
			// Skip this removed store, although its peers have seen a higher boot number than etcd has. The store has
			// merely restarted after its removal, and the driver refused to record that boot.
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
		// The replaced store's directory has a replica of this shard. Check that no recovery has lost writes since
		// that replica's generation. The replica's applied index is unknown here. Setting Unreadable makes Judge
		// decide by the generation alone.
		state := &metapb.CopyState{Shard: sh.record.Id, Generation: generation, Unreadable: true}
		if !coverage.Judge(state, coverage.Others{Shard: sh.record, Continuous: true}).Covered {
			return fmt.Sprintf("it has writes of generation %d that shard %v may have lost on its way to generation %d", generation, sh.id(), sh.record.Generation)
		}
	}
	return ""
}

// generationIn returns which generation of the shard a data directory holds, according to the directory's summary. If
// the directory predates a split, the result is the generation of the shard's nearest ancestor there. Zero means that
// the directory has neither the shard nor an ancestor.
func (r Replacements) generationIn(summary *metapb.DirectorySummary, sh *shard) uint32 {
	for ; sh != nil; sh = r.view.anyShard(ident.ShardID(sh.record.Parent)) {
		if generation := summary.Generations[sh.record.Id]; generation != 0 {
			return generation
		}
	}
	return 0
}

// rebuildWork is what remains to be rebuilt after a store's replacement. "shards" counts the shards that still lack a
// voter. "bytes" is how much of their data may still be sent to the new store.
type rebuildWork struct {
	shards int
	bytes  uint64
}

// rebuildLeft returns what remains to be rebuilt after a store's replacement. "safe" is false if some shard lacks a
// leader or a healthy majority, and so may need a forced recovery.
//
// All shards of the cluster are checked. The request lists the replaced store's shards, but that list may be out of
// date.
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
