package cluster

import (
	"testing"

	"github.com/miruvor/miruvor/proto/metapb"
)

func (w *world) setLeases(on bool) error {
	next, err := w.Durability().Leases().Change(on)
	if next != nil {
		w.Durability().Apply(next)
	}
	return err
}

func (w *world) wantsLeases(stage metapb.LeaseStage, shown bool) {
	w.Helper()
	w.wants(w.Durability().Leases().stage(), stage)
	w.wants(w.Summary(w.now).Settings.Reads.Lease, shown)
}

func TestAChangeOfLeasesWaitsForEveryStoreAlsoWhenItIsReversed(t *testing.T) {
	w := newWorld(t)
	w.wants(w.setLeases(true), nil)
	w.confirm(inMemory, 1, 2)
	w.wantsLeases(metapb.LeaseStage_LEASE_STAGE_STARTING, true)

	w.wants(w.setLeases(false), nil)
	w.confirm(inMemory, 3)
	w.wantsLeases(metapb.LeaseStage_LEASE_STAGE_ENDING, true)
	w.confirm(inMemory, 1, 2)
	w.wantsLeases(metapb.LeaseStage_LEASE_STAGE_OFF, false)
}

func TestLeasesChangeWhileTheLogsWaitForRestarts(t *testing.T) {
	w := newWorld(t)
	w.wants(w.setLeases(true), nil)
	w.wants(w.setDurability("raft.log", "disk"), nil)
	w.confirm(inMemory, 1, 2, 3)
	w.wantsLeases(metapb.LeaseStage_LEASE_STAGE_ON, true)
	w.wantsPart(w.shownDurability(), "raft.log=memory")
	w.confirm(onDisk, 1, 2, 3)
}

func TestStatusShowsLeasesThatARestoredEtcdDoesNotRecord(t *testing.T) {
	for _, revision := range []uint64{0, 2} { // the stores have 2
		w := newWorld(t)
		restored := w.Durability().Plan()
		restored.Revision = revision
		w.wants(w.setLeases(true), nil)
		w.confirm(inMemory, 1, 2, 3)
		w.confirm(inMemory, 1, 2, 3)
		w.Durability().Apply(restored)
		w.wantsLeases(metapb.LeaseStage_LEASE_STAGE_OFF, true)
		facts := w.Inspect(w.now).Durability()
		w.wants(facts.UnrecordedLeases, "[1 2 3]")
		w.wants(facts.Unrecorded, "[]")

		w.wants(w.setLeases(false), nil) // the value that etcd has
		w.wants(w.Durability().Plan().Revision, uint64(3))
		w.confirm(inMemory, 1, 2, 3)
		w.wantsLeases(metapb.LeaseStage_LEASE_STAGE_OFF, false)
	}
}

func TestAfterARestoreNeitherSettingWeakensTheOther(t *testing.T) {
	w := newWorld(t)
	w.wants(w.setLeases(true), nil)
	w.confirm(inMemory, 1, 2, 3)
	restored := w.Durability().Plan()
	w.wants(w.setLeases(false), nil)
	w.wants(w.setDurability("wal.sync", "always"), nil)
	w.confirm(inMemory, 1, 2, 3)
	w.confirm(inMemory, 1, 2, 3)
	w.Durability().Apply(restored)

	w.wantsPart(w.setLeases(false), "first set wal.sync again")
	w.wants(w.setDurability("wal.sync", "always"), nil)
	w.wantsLeases(metapb.LeaseStage_LEASE_STAGE_ENDING, true)
}
