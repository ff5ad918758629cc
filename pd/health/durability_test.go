package health

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	inMemory = metapb.RaftLog_RAFT_LOG_MEMORY
	onDisk   = metapb.RaftLog_RAFT_LOG_DISK
)

// setDurability stores the plan for a setting, or returns the refusal.
func (w *world) setDurability(name, value string) error {
	setting, _ := pdpb.LookupDurabilitySetting(name)
	target, _ := setting.With(w.Durability().Plan().Target, value)
	next, err := w.Durability().Change(target)
	if next != nil {
		w.Durability().Apply(next)
	}
	return err
}

func (w *world) setLeases(on bool) error {
	next, err := w.Durability().Leases().Change(on)
	if next != nil {
		w.Durability().Apply(next)
	}
	return err
}

// confirm has stores follow the plan with their logs in a place, and then takes the step that is due.
func (w *world) confirm(log metapb.RaftLog, stores ...int) {
	plan := w.Durability().Plan()
	running := plan.Assigned.Settled()
	running.RaftLog = log
	for _, store := range stores {
		w.reportStats(store, &pdpb.StoreStats{Durability: &pdpb.DurabilityReport{Revision: plan.Revision, Running: running, Leases: plan.LeaseStage(false)}})
	}
	if next := w.Durability().Advance(); next != nil {
		w.Durability().Apply(next)
	}
}

func TestAChangeNamesTheStoresThatItWaitsForAndTheLossOfItsRecord(t *testing.T) {
	for setting, change := range map[string]func(*world) error{
		"wal.sync":    func(w *world) error { return w.setDurability("wal.sync", "always") },
		"reads.lease": func(w *world) error { return w.setLeases(true) },
	} {
		w := formed(t)
		w.wants(change(w), nil)
		w.confirm(inMemory, 1, 2)
		w.wantsPart(w.issues(), setting)
		w.wantsPart(w.issues(), ": store 3 has not confirmed the change]")
		w.pass(time.Minute)
		w.wantsPart(w.issues(), "start store 3, or remove it")
		w.confirm(inMemory, 1, 2, 3)
		w.confirm(inMemory, 1, 2, 3)
		w.wantsIssues()

		w.Durability().Apply(nil)
		w.wantsPart(w.issues(), "etcd was restored from an old copy: set "+setting+" again")
		w.wants(len(w.issues()), 1)
	}
}

func TestAMoveOfTheLogsNamesTheStoresToRestart(t *testing.T) {
	w := formed(t)
	w.wants(w.setDurability("raft.log", "disk"), nil)
	w.confirm(inMemory, 1, 2, 3)
	w.confirm(onDisk, 1)
	w.wantsPart(w.issues(), "restart stores 2 and 3, one at a time")
	w.confirm(onDisk, 2, 3)
	w.wantsIssues()
}

// defaultMode gives a formed cluster the default mode at the newest level.
func defaultMode(t *testing.T) *world {
	w := formed(t)
	w.SetLevel(level.MajoritySync)
	w.wants(w.setDurability("wal.sync", "always"), nil)
	w.confirm(inMemory, 1, 2, 3)
	return w
}

func (w *world) reportMajority(shards ...int) {
	for _, shard := range shards {
		r := running(shard, shard, shard, 1)
		r.MajoritySync = metapb.MajoritySync_MAJORITY_SYNC_ON
		w.report(shard, false, r)
	}
}

func TestANoteSaysWhatTheDefaultModeLacks(t *testing.T) {
	w := formed(t)
	w.wants(w.check().noticeMajority(), "[]")
	w.wants(w.setDurability("wal.sync", "always"), nil)
	w.confirm(inMemory, 1, 2, 3)
	w.wantsPart(w.check().noticeMajority(), "until the cluster has feature level 16")

	w.SetLevel(level.MajoritySync)
	w.wants(w.check().noticeMajority(), "[]") // the shards are new
	w.reportMajority(1)
	w.passReporting(2 * reportAfter)
	w.wantsPart(w.check().noticeMajority(), "the writes of 1 shard")
	w.wantsIssues()
	w.reportMajority(2)
	w.wants(w.check().noticeMajority(), "[]")
}

func TestHealthExplainsTheBUSYOfAShardThatNeedsAFrozenReplica(t *testing.T) {
	w := defaultMode(t)
	frozen := running(1, 2, 1, 1)
	frozen.Suspended, frozen.Rebuilding, frozen.Frozen = "bad checksum", true, true
	w.report(2, false, frozen)
	w.wants(w.check().findWaitingWrites(), "[]")

	waiting := running(1, 3, 1, 1)
	waiting.Suspended, waiting.Rebuilding = "bad checksum", true
	w.report(3, false, waiting)
	w.wants(w.check().findWaitingWrites(), "[]") // it syncs until its turn comes

	w.Hangup(w.sessions[3])
	w.wantsPart(w.check().findWaitingWrites(), "writes get BUSY while the rebuild of 1 replica (of shard 1) on store 2 runs")
}
