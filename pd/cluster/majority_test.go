package cluster

import (
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
)

func defaultMode(t *testing.T) *world {
	w := newWorld(t)
	w.form()
	w.SetLevel(level.MajoritySync)
	w.wants(w.setDurability("wal.sync", "always"), nil)
	w.confirm(inMemory, 1, 2, 3)
	return w
}

// reportMajority has the leaders of shards report a stage.
func (w *world) reportMajority(stage metapb.MajoritySync, shards ...int) {
	for _, shard := range shards {
		r := running(shard, shard, shard, 1)
		r.MajoritySync = stage
		w.report(shard, false, r)
	}
}

func (w *world) wantsPromise(holds bool, lacking int) {
	w.Helper()
	status := w.Summary(w.now)
	w.wants([]any{status.MajoritySync, status.ShardsWithoutMajoritySync}, []any{holds, lacking})
}

func TestStatusPromisesAMajorityOnlyWhileAllShardsReportIt(t *testing.T) {
	w := defaultMode(t)
	w.wantsPromise(false, 2)
	w.reportMajority(metapb.MajoritySync_MAJORITY_SYNC_ON, 1)
	w.wantsPromise(false, 1)
	w.reportMajority(metapb.MajoritySync_MAJORITY_SYNC_ON, 2)
	w.wantsPromise(true, 0)
	w.report(2, false, running(2, 2, 0, 2)) // an election does not end the rule
	w.wantsPromise(true, 0)
	w.reportMajority(metapb.MajoritySync_MAJORITY_SYNC_ENDING, 1)
	w.wantsPromise(false, 1)
}

func TestTheFastModeEndsThePromiseBeforeAnyShardKnows(t *testing.T) {
	w := defaultMode(t)
	w.reportMajority(metapb.MajoritySync_MAJORITY_SYNC_ON, 1, 2)
	w.wants(w.setDurability("wal.sync", "interval"), nil)
	w.wantsPromise(false, 0)
}

func TestAChildHasItsParentsPromiseAndAnotherSilentShardHasNone(t *testing.T) {
	w := defaultMode(t)
	w.reportMajority(metapb.MajoritySync_MAJORITY_SYNC_ON, 1, 2)
	w.wantsPromise(true, 0)
	w.ApplyShard(&metapb.Shard{Id: 3, Parent: 1, Range: &metapb.HashRange{}, Generation: 1, Stores: []uint64{1, 2, 3}}, w.now)
	w.wants(len(w.shards), 3)
	w.wantsPromise(true, 0)

	w.ApplyShard(&metapb.Shard{Id: 4, Range: &metapb.HashRange{}, Generation: 1, Stores: []uint64{1, 2, 3}}, w.now)
	w.wantsPromise(false, 1)
	w.wants(w.MajorityForRouters(w.now), nil) // the driver has just begun to lead
	w.pass(2 * settleTime)
	w.wants(*w.MajorityForRouters(w.now), false)
}

func TestLogsLeaveTheDisksOnlyWhenAllShardsSyncOnAMajority(t *testing.T) {
	w := defaultMode(t)
	w.wants(w.setDurability("raft.log", "disk"), nil)
	w.confirm(onDisk, 1, 2, 3)
	w.wantsPromise(true, 0)

	w.wants(w.setDurability("raft.log", "memory"), nil)
	w.reportMajority(metapb.MajoritySync_MAJORITY_SYNC_ON, 1)
	w.confirm(onDisk, 1, 2, 3)
	w.wants(w.Durability().Plan().Assigned.RaftLog, onDisk)
	w.reportMajority(metapb.MajoritySync_MAJORITY_SYNC_ON, 2)
	w.confirm(onDisk)
	w.wants(w.Durability().Plan().Assigned.RaftLog, inMemory)
}
