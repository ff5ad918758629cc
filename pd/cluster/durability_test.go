package cluster

import (
	"testing"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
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

func (w *world) shownDurability() string { return w.Summary(w.now).Settings.Durability.Describe() }

const (
	inMemory = metapb.RaftLog_RAFT_LOG_MEMORY
	onDisk   = metapb.RaftLog_RAFT_LOG_DISK
)

func TestStatusShowsTheWeakerDurabilityUntilAllStoresHaveConfirmed(t *testing.T) {
	w := newWorld(t)
	w.wants(w.setDurability("wal.sync", "always"), nil)
	w.confirm(inMemory, 1, 2)
	w.wants(w.shownDurability(), "raft.log=memory, wal.sync=interval (200 ms)")
	w.wantsPart(w.setDurability("raft.log", "disk"), "one at a time")

	w.confirm(inMemory, 3)
	w.wants(w.shownDurability(), "raft.log=memory, wal.sync=always")

	w.wants(w.setDurability("wal.sync", "never"), nil)
	w.wants(w.shownDurability(), "raft.log=memory, wal.sync=never")
}

// The stores may yet act on the change between the two.
func TestAConfirmationFromBeforeTwoChangesDoesNotCount(t *testing.T) {
	w := newWorld(t)
	w.wants(w.setDurability("wal.sync", "always"), nil)
	w.confirm(inMemory, 1, 2, 3)
	w.wants(w.setDurability("wal.sync", "interval"), nil)
	w.wants(w.setDurability("wal.sync", "always"), nil)
	w.confirm(inMemory)
	w.wantsPart(w.shownDurability(), "wal.sync=interval")
}

func TestLogsLeaveTheDisksOnlyWhenNoStoreReliesOnThem(t *testing.T) {
	w := newWorld(t)
	w.wants(w.setDurability("raft.log", "disk"), nil)
	w.confirm(inMemory, 1, 2, 3)
	w.confirm(onDisk, 1)
	w.wantsPart(w.shownDurability(), "raft.log=memory")
	w.confirm(onDisk, 2, 3)
	w.wantsPart(w.shownDurability(), "raft.log=disk")

	w.wants(w.setDurability("raft.log", "memory"), nil)
	w.wantsPart(w.shownDurability(), "raft.log=memory")
	w.confirm(onDisk, 1, 2)
	w.wants(w.Durability().Plan().Assigned.RaftLog, onDisk)
	w.confirm(onDisk, 3)
	w.wants(w.Durability().Plan().Assigned.RaftLog, inMemory)
	w.confirm(inMemory, 1, 2, 3)
	w.wants(w.Durability().Plan().IsChanging(), false)
}

func TestAChangeOvertakesAStoreThatIsAheadOfARestoredEtcd(t *testing.T) {
	w := newWorld(t)
	w.wants(w.setDurability("wal.sync", "never"), nil)
	w.confirm(inMemory, 1, 2, 3)
	w.Durability().Apply(nil)
	w.wantsPart(w.shownDurability(), "wal.sync=never")

	w.wants(w.setDurability("wal.sync", "interval"), nil) // the value that etcd has
	w.wants(w.Durability().Plan().Revision, uint64(2))
	w.confirm(inMemory, 1, 2, 3)
	w.wantsPart(w.shownDurability(), "wal.sync=interval")
}
