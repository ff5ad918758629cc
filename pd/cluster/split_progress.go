package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The steps of a split as an administrator sees them.
const (
	stepPrepare = iota + 1
	stepCopy
	stepFollow
	stepSwitch
	stepDiscard
)

// SplitStepNames lists the steps of a split, the first at index 0.
func SplitStepNames() []string {
	return []string{"prepare the stores", "copy the keys", "catch up with new writes", "switch to the new shards", "discard the old shard"}
}

// pendingStep returns which step a split has reached, and a text that says what the split waits for. The split must
// be in the state BUILDING or READY.
func (v *View) pendingStep(sh *shard, now time.Time) (step int, waits string) {
	switch split := sh.record.Split; {
	case split.State == metapb.SplitState_SPLIT_STATE_BUILDING:
		return v.buildingStep(sh, now)
	case sh.sealing():
		return stepSwitch, "the shard is being recovered"
	case split.CancelReason != "":
		return stepSwitch, "it is given up unless the shard has already ended: " + split.CancelReason
	case !v.led(sh, now):
		return stepSwitch, "the shard has no leader"
	}
	return stepSwitch, "the shard is about to end"
}

// buildingStep returns which step of a split the slowest store has reached, and a text that says what this store
// waits for. The text is empty once the children are ready to take over (S11).
func (v *View) buildingStep(sh *shard, now time.Time) (step int, waits string) {
	step = stepSwitch
	for _, id := range storeIDs(sh.record.Stores) {
		if at, why := v.storeStep(sh, id, now); at < step {
			step, waits = at, fmt.Sprintf("store %v %s", id, why)
		}
	}
	if waits == "" && (!v.led(sh, now) || !sh.votersAreStores()) {
		return stepFollow, "the shard has no leader, or a member is rejoining"
	}
	return step, waits
}

func (v *View) storeStep(sh *shard, id ident.StoreID, now time.Time) (step int, waits string) {
	r, own := v.splitReport(sh, id), v.reportsOf(sh.id())(id)
	switch r.GetStage() {
	case pdpb.SplitStage_SPLIT_STAGE_COPYING:
		step, waits = stepCopy, "is copying"
	case pdpb.SplitStage_SPLIT_STAGE_COPIED:
		step = stepFollow
	default:
		step, waits = stepPrepare, "has not begun to copy"
	}
	switch {
	case !v.connected(v.stores[id], now):
		return step, "is not connected"
	case waits != "":
		return step, waits
	case r.BacklogBytes >= readyBacklogBytes:
		return step, fmt.Sprintf("has %s to catch up with", humanize.IBytes(r.BacklogBytes))
	case own.State != pdpb.ReplicaState_REPLICA_STATE_RUNNING || own.Applied+caughtUpEntries < v.leaderReport(sh).GetCommit():
		return step, "lags behind the leader"
	}
	for _, child := range sh.record.Split.ChildIDs() {
		if v.reportsOf(ident.ShardID(child))(id).GetState() != pdpb.ReplicaState_REPLICA_STATE_BUILDING {
			return step, fmt.Sprintf("has not reported shard %d", child)
		}
	}
	return stepSwitch, ""
}

// copyProgress reports the progress of a split. "copied" is the number of bytes that the slowest store has copied
// into the new shards. Writes that arrive during the copying must be replayed afterwards, and "backlog" is their
// largest size on any store.
func (v *View) copyProgress(sh *shard) (copied, backlog uint64) {
	part := 1.0
	for _, id := range storeIDs(sh.record.Stores) {
		r := v.splitReport(sh, id)
		if r.GetStage() != pdpb.SplitStage_SPLIT_STAGE_COPIED {
			part = min(part, float64(r.GetCopiedBytes())/float64(max(1, r.GetTotalBytes())))
		}
		backlog = max(backlog, r.GetBacklogBytes())
	}
	return uint64(part * float64(sh.record.Split.Bytes)), backlog
}

// SplitProgress returns how far a shard's split is, nil if none is under way.
func (v *View) SplitProgress(id ident.ShardID, now time.Time) *pdpb.SplitProgress {
	sh := v.splits[id]
	if sh == nil {
		return nil
	}
	bytes := sh.record.Split.Bytes
	p := &pdpb.SplitProgress{Steps: SplitStepNames(), BytesDone: bytes, BytesTotal: bytes}
	if sh.record.Split.Ended() {
		p.Step, p.Waits = stepDiscard, v.whyParentKept(sh, now)
		return p
	}
	step, waits := v.pendingStep(sh, now)
	p.Step, p.Waits = uint32(step), waits
	if step > stepCopy {
		return p
	}
	p.BytesDone, _ = v.copyProgress(sh)
	pace := &sh.pace
	advances := now.Sub(pace.progressed) <= EstimateLife
	if advances && !pace.firstSeen.IsZero() && now.Sub(pace.firstSeen) > time.Second && p.BytesDone > pace.firstCopied {
		rate := float64(p.BytesDone-pace.firstCopied) / now.Sub(pace.firstSeen).Seconds()
		p.BytesRate, p.LeftMs = uint64(rate), uint64(1000*float64(bytes-p.BytesDone)/rate)
	}
	return p
}

// SplitRecords lists the records of all shards that have had a split, ordered by the split's operation number.
func (v *View) SplitRecords() (all []*metapb.Shard) {
	for _, shards := range []map[ident.ShardID]*shard{v.shards, v.dormant} {
		for _, sh := range shards {
			if sh.record.Split != nil {
				all = append(all, sh.record)
			}
		}
	}
	slices.SortFunc(all, func(a, b *metapb.Shard) int {
		return cmp.Or(cmp.Compare(a.Split.Operation, b.Split.Operation), cmp.Compare(a.Id, b.Id))
	})
	return all
}
