package store

import (
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard"
)

// Durability is a store's part in changing wal.sync and raft.log (R53).
//
// After a power failure, the store's record of its plan decides whether the store reports a possible
// loss of writes and votes. So the store must never do less than that record says. The recorder
// changes the plan in three steps:
//
//  1. It adopts the stricter rules of the two plans.
//  2. It syncs the record. That also syncs all writes and votes that were sent under the old rules.
//  3. It adopts the rules of the new plan, and confirms the plan to the placement driver.
//
// The log stays where it is until the next start.
//
// The plan also has the stage of the read leases (R80). The store adopts it in step 3, so a stage that
// it has confirmed is in force, and survives a power failure.
type Durability struct {
	store  *Store
	rules  atomic.Pointer[syncRules]
	leases shard.LeaseSwitch
	// confirmed is the plan that is synced and in force. The field pending is the newest plan that has arrived.
	confirmed, pending atomic.Pointer[metapb.DurabilityPlan]
}

// syncRules say what a store syncs, and when. A value is immutable.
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
		return SyncAlways, defaultSyncEvery // followers must sync well within MaxSyncLag
	case metapb.WalSync_WAL_SYNC_NEVER:
		return SyncNever, defaultSyncEvery
	default:
		return SyncInterval, time.Duration(d.WalSyncIntervalMs) * time.Millisecond
	}
}

// newDurability must run before the store has replicas, because it completes their configuration.
func newDurability(s *Store) *Durability {
	d, plan := &Durability{store: s}, s.config.Local.DurabilityPlan()
	d.rules.Store(d.rulesOf(plan, s.config.Sync, s.config.SyncEvery))
	s.config.Raft.Lease = shard.LeaseConfig{Now: s.config.Boottime, Tick: s.config.TickEvery, Switch: &d.leases}
	d.switchLeases(plan)
	d.confirmed.Store(plan)
	d.pending.Store(plan)
	return d
}

// Follow accepts a durability plan from the placement driver. It ignores a plan that is nil or already known. Only
// one goroutine may call it.
func (d *Durability) Follow(plan *metapb.DurabilityPlan) {
	if plan.GetRevision() > d.pending.Load().Revision {
		d.pending.Store(plan)
		d.store.recorder.records.signal.notify()
	}
}

// applyPending switches to the newest plan, in the three steps that Durability describes. It runs on the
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

// rulesOf derives the rules of a plan. At revision zero the durability has never been changed, so all stores
// have the same settings as this one.
//
// A leader may rely on its followers' syncs only while every store is known to use wal.sync=always. The leader
// can be the last store to hear of a change, so all stores go on syncing often until the change is complete.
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

// tightenedBy combines two sets of rules. Under the result, a response waits for a sync if either set requires that.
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

// Leases reports whether the store's voters honour leases, and whether its leaders use them.
func (d *Durability) Leases() (honoured, used bool) { return d.leases.Get() }

func (d *Durability) syncsAlways() bool { return d.rules.Load().sync == SyncAlways }

func (d *Durability) raftLog() metapb.RaftLog {
	if d.store.config.Segments.Disk() {
		return metapb.RaftLog_RAFT_LOG_DISK
	}
	return metapb.RaftLog_RAFT_LOG_MEMORY
}
