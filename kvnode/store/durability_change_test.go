package store

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
)

func planFor(revision uint64, sync metapb.WalSync) *metapb.DurabilityPlan {
	plan := metapb.FirstPlan(&metapb.Durability{WalSync: sync})
	plan.Revision = revision
	return plan
}

// observedCommits calls before ahead of each commit.
type observedCommits struct {
	engine.Engine
	before func(sync bool)
}

func (e *observedCommits) Commit(b engine.Batch, sync bool) error {
	e.before(sync)
	return e.Engine.Commit(b, sync)
}

// Otherwise a power failure would lose what the record says that it cannot.
func TestAStoreSyncsAlwaysForAsLongAsItsRecordMaySaySo(t *testing.T) {
	x := newTxnRig(t)
	var syncedAlways, recordSynced bool
	observed := &observedCommits{x.config.Engine, func(sync bool) { syncedAlways, recordSynced = x.Durability.syncsAlways(), sync }}
	records, err := localspace.Open(observed, localspace.Start{OSBoot: "boot", Random: rand.Uint64})
	if err != nil {
		t.Fatal(err)
	}
	defer records.Close()
	x.config.Local = records
	for i, sync := range []metapb.WalSync{metapb.WalSync_WAL_SYNC_ALWAYS, metapb.WalSync_WAL_SYNC_NEVER} {
		x.apply(putCall("k", "v"))
		syncedAlways = false
		x.Durability.Follow(planFor(uint64(i+1), sync))
		if x.Durability.Report().Revision != uint64(i) {
			t.Errorf("%v is confirmed before it is recorded", sync)
		}
		x.runUntilIdle()
		if report := x.Durability.Report(); !syncedAlways || !recordSynced || report.Running.WalSync != sync {
			t.Errorf("towards %v: synced always during the record: %v; synced the record: %v; %v", sync, syncedAlways, recordSynced, report)
		}
		if waits := x.apply(putCall("k", "w")).Response == nil; waits != (sync == metapb.WalSync_WAL_SYNC_ALWAYS) {
			t.Errorf("with %v, a write waits for a sync: %v", sync, waits)
		}
		x.settle()
	}

	x.Durability.Follow(planFor(1, metapb.WalSync_WAL_SYNC_ALWAYS)) // a late repetition
	x.runUntilIdle()
	local, err := localspace.Open(x.engine(), localspace.Start{OSBoot: "next", Random: rand.Uint64})
	if err != nil {
		t.Fatal(err)
	}
	defer local.Close()
	if plan := local.DurabilityPlan(); plan.Revision != 2 || plan.Assigned.WalSync != metapb.WalSync_WAL_SYNC_NEVER {
		t.Errorf("the next start finds %v", plan)
	}
}

// stalledSyncs is a disk on which the state syncer makes no progress while stalled is set.
type stalledSyncs struct {
	engine.Engine
	stalled atomic.Bool
	resumed chan struct{}
}

func (e *stalledSyncs) Sync() error {
	if e.stalled.Load() {
		<-e.resumed
	}
	return e.Engine.Sync()
}

func TestALeaderRefusesWritesWhileNoFollowerSyncs(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var disks [4]stalledSyncs
		c := newClusterWith(t, 1, func(c *cluster) {
			c.config = func(s *Config) {
				d := &disks[s.Store]
				d.Engine, d.resumed = s.Engine, make(chan struct{})
				s.Engine, s.Sync, s.SyncEvery, s.TickEvery = d, SyncAlways, 5*time.Millisecond, steadyTick
				s.MaxSyncLag = 50 * time.Millisecond
			}
		})
		c.ask(1, putCall("k", "before"))
		for id := range c.stores {
			disks[id].stalled.Store(true)
		}
		resume := func(id int) {
			if disks[id].stalled.Swap(false) {
				close(disks[id].resumed)
			}
		}
		defer func() {
			for id := range disks {
				resume(id)
			}
		}()

		var refusal *kvpb.ErrorDetail
		c.eventually("a leader refuses a write", func() bool {
			refusal = c.call(c.leader(), 1, putCall("k", "v")).GetError()
			return refusal.GetReason() == kvpb.Reason_REASON_BUSY
		})
		if got := c.ask(1, getCall("k")); !got.GetGet().GetFound() {
			t.Errorf("a read got %v after the refusal %v", got, refusal)
		}
		for id := range disks {
			resume(id)
		}
		c.ask(1, putCall("k", "after the sync"))
	})
}

func TestAQuiescedLeaderHearsOfItsFollowersSyncsAfterAChangeToAlways(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) {
			c.config = func(s *Config) {
				s.Sync, s.TickEvery, s.QuiesceAfter = SyncNever, steadyTick, 3
				s.MaxSyncLag = 50 * time.Millisecond
			}
		})
		c.ask(1, putCall("k", "unsynced"))
		leader := c.leader()
		c.eventually("the group quiesces", func() bool { return c.stores[leader].quiescedCount.Load() == 1 })
		for _, s := range c.stores {
			s.Durability.Follow(planFor(1, metapb.WalSync_WAL_SYNC_ALWAYS))
			c.eventually("the store confirms", func() bool { return s.Durability.Report().Revision == 1 })
		}
		// A request to a follower would wake the group.
		c.eventually("the leader accepts a write", func() bool { return c.call(c.leader(), 1, putCall("k", "again")).GetError() == nil })
	})
}

// A store that the plan has not reached must not make the others refuse writes, nor lack their syncs.
func TestDuringAChangeAllStoresSyncOftenAndOnlyACertainAlwaysBoundsTheLag(t *testing.T) {
	x := newTxnRig(t)
	for i, c := range []struct{ assigned, certain metapb.WalSync }{
		{metapb.WalSync_WAL_SYNC_ALWAYS, metapb.WalSync_WAL_SYNC_NEVER},
		{metapb.WalSync_WAL_SYNC_NEVER, metapb.WalSync_WAL_SYNC_NEVER},
	} {
		plan := planFor(uint64(i+1), c.assigned)
		plan.Certain, plan.Change = &metapb.Durability{WalSync: c.certain}, metapb.DurabilityChange_DURABILITY_CHANGE_WAL_SYNC
		x.Durability.Follow(plan)
		x.runUntilIdle()
		if rules := x.Durability.rules.Load(); rules.boundsLag || rules.every != defaultSyncEvery {
			t.Errorf("%v: %+v", plan, rules)
		}
	}
}
