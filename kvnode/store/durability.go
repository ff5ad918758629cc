package store

import (
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard"
)

// Durability applies changes of the settings wal.sync and raft.log on this store (R53). The placement driver sends
// these settings as a plan, which the store saves.
//
// After a power failure, the saved plan tells the store whether it may have lost writes and votes. So the store must
// always sync at least as much as the saved plan promises. It switches plans in three steps:
//
//  1. It syncs as much as the old or the new plan requires, whichever is stricter.
//  2. It saves and syncs the new plan. That also syncs all writes and votes that were sent under the old rules.
//  3. It follows the new plan alone, and confirms that to the placement driver.
//
// A change of raft.log, which moves the Raft log between memory and disk, takes effect only at the next start.
//
// A plan also says whether the store honours and uses read leases (R80). The store switches that in step 3, just
// before it confirms the plan. So the driver can rely on the confirmed lease setting, even after a power failure.
type Durability struct {
	store  *Store
	rules  atomic.Pointer[syncRules]
	leases shard.LeaseSwitch
	// "confirmed" holds the durability settings that are saved and in force. "pending" holds the newest settings from
	// the placement driver, which may not be in force yet.
	confirmed, pending atomic.Pointer[metapb.DurabilityPlan]
}

// syncRules say what a store syncs, and when. The struct is never modified once it is in use.
type syncRules struct {
	sync SyncPolicy
	// every is the interval between two periodic syncs of the engine. Zero turns them off.
	every time.Duration
	// allLogsOnDisk says that all stores keep their Raft logs on disk, so a committed entry is on the disks of a
	// majority.
	allLogsOnDisk bool
	// boundsLag says that leaders refuse writes while their followers lag with their syncs (R52).
	boundsLag bool
}

// SyncOf converts durability settings to the values of Config.Sync and Config.SyncEvery.
func SyncOf(d *metapb.Durability) (SyncPolicy, time.Duration) {
	d = d.Settled()
	switch d.WalSync {
	case metapb.WalSync_WAL_SYNC_ALWAYS:
		// Even SyncAlways needs the periodic sync. It covers the followers that no leader asks for a sync,
		// and the entries for which no client waits.
		return SyncAlways, defaultSyncEvery
	case metapb.WalSync_WAL_SYNC_NEVER:
		return SyncNever, defaultSyncEvery
	default:
		return SyncInterval, time.Duration(d.WalSyncIntervalMs) * time.Millisecond
	}
}

// newDurability loads the store's saved durability settings. It must run before any replica is created, because it
// sets Config.Raft.Lease, which the replicas need.
func newDurability(s *Store) *Durability {
	d, plan := &Durability{store: s}, s.config.Local.DurabilityPlan()
	d.rules.Store(d.rulesOf(plan, s.config.Sync, s.config.SyncEvery))
	s.config.Raft.Lease = shard.LeaseConfig{Now: s.config.Boottime, Tick: s.config.TickEvery, Switch: &d.leases}
	d.switchLeases(plan)
	d.confirmed.Store(plan)
	d.pending.Store(plan)
	return d
}

// Follow accepts a plan from the placement driver, and has it applied in the background. It ignores a plan that is nil
// or already known. Only one goroutine may call it.
func (d *Durability) Follow(plan *metapb.DurabilityPlan) {
	if plan.GetRevision() > d.pending.Load().Revision {
		d.pending.Store(plan)
		d.store.recorder.records.signal.notify()
	}
}

// applyPending switches to the newest durability settings, in the three steps that Durability describes. It runs on the
// recorder.
func (d *Durability) applyPending() error {
	plan := d.pending.Load()
	if plan == d.confirmed.Load() || d.store.faulted.Load() {
		return nil
	}
	sync, every := SyncOf(plan.Assigned)
	next := d.rulesOf(plan, sync, every)
	d.rules.Store(d.rules.Load().tightenedBy(next))
	if err := d.store.config.Local.SaveDurabilityPlan(plan); err != nil {
		return err
	}
	d.rules.Store(next)
	d.switchLeases(plan)
	d.confirmed.Store(plan)
	d.store.syncNow.notify()
	d.store.changed()
	d.store.log.Info("following a change of the durability or the leases", "assigned", plan.Assigned.Describe(),
		"leases", d.leaseStage(plan).Used(), "revision", plan.Revision)
	return nil
}

func (d *Durability) switchLeases(plan *metapb.DurabilityPlan) {
	stage := d.leaseStage(plan)
	d.leases.Set(stage.Honoured(), stage.Used())
}

func (d *Durability) leaseStage(plan *metapb.DurabilityPlan) metapb.LeaseStage {
	return plan.LeaseStage(d.store.config.Leases)
}

// rulesOf derives this store's sync rules from the plan. Some rules depend on the settings of the other stores.
// Revision zero means that the settings have never changed, so all stores have the same settings.
//
// During a change, the sync interval is at most defaultSyncEvery. With a longer interval, a leader that still uses
// wal.sync=always would refuse writes, because its followers would sync too late.
func (d *Durability) rulesOf(plan *metapb.DurabilityPlan, sync SyncPolicy, every time.Duration) *syncRules {
	unchanged := plan.Revision == 0
	r := &syncRules{sync: sync, every: every}
	r.allLogsOnDisk = d.store.config.Segments.Disk() && (unchanged || plan.Certain.LogOnDisk())
	r.boundsLag = sync == SyncAlways && !r.allLogsOnDisk && (unchanged || plan.Certain.GetWalSync() == metapb.WalSync_WAL_SYNC_ALWAYS)
	switch {
	case plan.IsChanging():
		r.every = min(every, defaultSyncEvery)
	case sync == SyncNever:
		r.every = 0
	}
	return r
}

// tightenedBy returns the stricter combination of two sets of sync rules. Under the result, a response waits for a
// sync if either set requires that.
func (r syncRules) tightenedBy(other *syncRules) *syncRules {
	if other.sync == SyncAlways {
		r.sync = SyncAlways
	}
	r.allLogsOnDisk = r.allLogsOnDisk && other.allLogsOnDisk
	return &r
}

// Report returns the message that tells the placement driver which durability plan is in force on this store.
func (d *Durability) Report() *pdpb.DurabilityReport {
	plan := d.confirmed.Load()
	running := proto.CloneOf(plan.Assigned)
	running.RaftLog = d.raftLog()
	return &pdpb.DurabilityReport{Revision: plan.Revision, Running: running, Leases: d.leaseStage(plan)}
}

// Leases reports how this store treats read leases. If "honoured" is true, its voters elect no new leader while the
// old leader's lease may still hold. If "used" is true, its leaders serve reads under leases.
func (d *Durability) Leases() (honoured, used bool) { return d.leases.Get() }

func (d *Durability) syncsAlways() bool { return d.rules.Load().sync == SyncAlways }

// wantsMajority reports whether this store's plan promises that a majority has synced each acknowledged write (R96).
// While the store switches plans, it is true if either of them does.
func (d *Durability) wantsMajority() bool {
	r := d.rules.Load()
	return r.sync == SyncAlways && !r.allLogsOnDisk
}

func (d *Durability) raftLog() metapb.RaftLog {
	if d.store.config.Segments.Disk() {
		return metapb.RaftLog_RAFT_LOG_DISK
	}
	return metapb.RaftLog_RAFT_LOG_MEMORY
}
