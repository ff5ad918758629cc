package cluster

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Durability leads the stores through a change of the setting wal.sync or raft.log (R53).
//
// The plan in etcd holds three versions of the settings. "Target" is what the administrator has asked for. "Assigned"
// is what the stores must follow. "Certain" is what clients can rely on.
//
// A change has up to three steps. Every store must confirm one step before Durability.Advance takes the next.
//
//  1. Durability.Change sets "Certain" to the weaker of the old and new settings. It assigns the target, but does not
//     yet let the logs move from disk to memory.
//  2. By now no store relies on the logs being on disk. If the target is raft.log=memory, that is assigned too. For
//     the default mode, that waits until all shards sync on a majority (R96), unless the feature level is too low.
//  3. Once all stores run with the target, "Certain" is set to the target.
//
// Invariants:
//
//   - Every store, even a store that is down, provides at least the durability in "Certain".
//   - No store moves its log to memory while another may rely on all logs being on disk (X22).
//   - Only one of wal.sync and raft.log changes at a time. Otherwise each store could count on a different setting to
//     survive a power failure, and no store would report the loss.
type Durability struct{ view *View }

// Durability returns the helper that manages changes of the settings wal.sync and raft.log.
func (v *View) Durability() Durability { return Durability{v} }

// Apply gives the view etcd's record of the durability settings. That record is nil if the settings have never been
// changed.
func (d Durability) Apply(plan *metapb.DurabilityPlan) { d.view.durabilityPlan = plan }

// Stored returns etcd's record of the durability settings, or nil if the settings have never been changed.
func (d Durability) Stored() *metapb.DurabilityPlan { return d.view.durabilityPlan }

// Plan returns the current durability settings, and the state of any change to them. If they have never been changed,
// they are those with which the cluster was created.
func (d Durability) Plan() *metapb.DurabilityPlan {
	if plan := d.Stored(); plan != nil {
		return plan
	}
	return metapb.FirstPlan(d.view.settings.GetDurability())
}

// Certain returns the durability that clients can rely on now. It takes the weakest settings found in etcd or in any
// store's report. A store can have weaker settings than etcd if it has restarted on an old copy of its directory.
func (d Durability) Certain() *metapb.Durability {
	certain := d.Plan().Certain
	for _, id := range d.view.StoreIDs() {
		if report := d.reportOf(id); report != nil {
			certain = certain.Weaker(report.Running)
		}
	}
	return certain
}

// Change begins a change of the durability settings, and returns the new plan to store in etcd. It returns nil if the
// plan already has this target. One call may change wal.sync or raft.log, but not both.
func (d Durability) Change(target *metapb.Durability) (*metapb.DurabilityPlan, error) {
	plan := d.Plan()
	if proto.Equal(target, plan.Target) && len(d.ahead()) == 0 {
		return nil, nil
	}
	change := metapb.DurabilityChange_DURABILITY_CHANGE_WAL_SYNC
	if target.RaftLog != plan.Target.RaftLog {
		change = metapb.DurabilityChange_DURABILITY_CHANGE_RAFT_LOG
	}
	if plan.IsChanging() && plan.Change != change {
		return nil, fmt.Errorf("the change to %s is still under way, and wal.sync and raft.log change one at a time; "+
			"`miructl cluster health` shows what it waits for", plan.Target.Describe())
	}
	next := d.successor()
	next.Change = change
	next.Target = target
	if len(d.Leases().lost()) > 0 {
		// Some stores have a newer value of reads.lease than etcd, so etcd has lost a change. The intended value is
		// unknown. Turn read leases off, which is always safe.
		next.Leases = metapb.LeaseStage_LEASE_STAGE_ENDING
	}
	next.Certain = d.Certain().Weaker(target)
	next.Assigned = proto.CloneOf(target)
	if plan.Assigned.LogOnDisk() {
		next.Assigned.RaftLog = metapb.RaftLog_RAFT_LOG_DISK
	}
	return next, nil
}

// Advance takes a change of the durability settings one step further, and returns the new plan to store in etcd. It
// returns nil if no step is due. The view must know all stores.
func (d Durability) Advance() *metapb.DurabilityPlan {
	plan := d.Plan()
	if (!plan.IsChanging() && !plan.Leases.IsChanging()) || len(d.unconfirmed()) > 0 {
		return nil
	}
	next := d.successor()
	switch {
	case plan.Leases.IsChanging():
		next.Leases = plan.Leases.Next()
	case !proto.Equal(plan.Assigned, plan.Target):
		if m := d.view.Majority(); m.Off+m.Unknown > 0 && !m.AwaitsLevel {
			return nil
		}
		next.Assigned = plan.Target
	case len(d.unmoved()) == 0:
		next.Certain = plan.Target
		next.Change = metapb.DurabilityChange_DURABILITY_CHANGE_UNSPECIFIED
	default:
		return nil
	}
	return next
}

// successor returns a copy of etcd's record of the durability settings, with a higher revision number. The number
// also exceeds every revision that a store has reported, because stores can be ahead if etcd was restored from an old
// copy.
func (d Durability) successor() *metapb.DurabilityPlan {
	next := proto.CloneOf(d.Plan())
	for _, id := range d.view.StoreIDs() {
		next.Revision = max(next.Revision, d.reportOf(id).GetRevision())
	}
	next.Revision++
	return next
}

func (d Durability) reportOf(id ident.StoreID) *pdpb.DurabilityReport {
	return d.view.stores[id].stats.GetDurability()
}

// unconfirmed lists the stores that have not confirmed the current revision of the durability settings.
func (d Durability) unconfirmed() (ids []ident.StoreID) {
	for _, id := range d.view.StoreIDs() {
		if d.reportOf(id).GetRevision() != d.Plan().Revision || d.Leases().differs(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// ahead lists the stores whose durability settings are newer than those in etcd, for example because etcd was
// restored from a backup. A store accepts only a higher revision than its own, so these stores ignore the settings in
// etcd.
func (d Durability) ahead() []ident.StoreID {
	return slices.DeleteFunc(d.view.StoreIDs(), func(id ident.StoreID) bool {
		revision := d.reportOf(id).GetRevision()
		return revision < d.Plan().Revision || (revision == d.Plan().Revision && !d.Leases().differs(id))
	})
}

// unmoved lists the stores that must restart to move their Raft logs between memory and disk, as the setting raft.log
// requires.
func (d Durability) unmoved() (ids []ident.StoreID) {
	for _, id := range d.view.StoreIDs() {
		if d.reportOf(id).GetRunning().GetRaftLog() != d.Plan().Target.RaftLog {
			ids = append(ids, id)
		}
	}
	return ids
}

func (d Durability) differsOnlyInLeases(id ident.StoreID) bool {
	return d.Leases().differs(id) && d.runsWithTarget(id)
}

func (d Durability) runsWithTarget(id ident.StoreID) bool {
	return proto.Equal(d.reportOf(id).GetRunning(), d.Plan().Target)
}
