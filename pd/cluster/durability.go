package cluster

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Durability leads the stores through a change of wal.sync or raft.log (R53).
//
// The plan in etcd has three sets of settings. Target is what the administrator has asked for, Assigned is what the
// stores must follow, and Certain is what clients can rely on. A change takes these steps, and each Advance waits
// until every store has confirmed the plan's current revision:
//
//  1. Change lowers Certain to what both the old and the new settings promise, and assigns the target. If the logs
//     are to move from disk to memory, that part is not assigned yet.
//  2. Advance assigns raft.log=memory, because no store relies on the logs being on disk any more.
//  3. Advance ends the change once all stores run with the target, and sets Certain to the target.
//
// Invariants:
//
//   - Every store, even a store that is down, provides at least the durability in Certain.
//   - No store moves its log to memory while another may rely on all logs being on disk (X22).
//   - Only one of wal.sync and raft.log changes at a time. Otherwise each store could count on a different setting to
//     survive a power failure, and no store would report the loss.
type Durability struct{ view *View }

// Durability returns the part of the view that changes wal.sync and raft.log.
func (v *View) Durability() Durability { return Durability{v} }

// Apply records the plan that etcd holds, which is nil before the first change.
func (d Durability) Apply(plan *metapb.DurabilityPlan) { d.view.durabilityPlan = plan }

// Stored returns the plan that etcd holds, which is nil before the first change.
func (d Durability) Stored() *metapb.DurabilityPlan { return d.view.durabilityPlan }

// Plan returns the plan in force.
func (d Durability) Plan() *metapb.DurabilityPlan {
	if plan := d.Stored(); plan != nil {
		return plan
	}
	return metapb.FirstPlan(d.view.settings.GetDurability())
}

// Certain returns the durability that clients can rely on now. It checks the stores' reports as well as the plan,
// because a store may have returned with an old copy of its directory, and thus with old settings.
func (d Durability) Certain() *metapb.Durability {
	certain := d.Plan().Certain
	for _, id := range d.view.StoreIDs() {
		if report := d.reportOf(id); report != nil {
			certain = certain.Weaker(report.Running)
		}
	}
	return certain
}

// Change returns the plan that begins a change to the given settings, or nil if they are the target already. They
// must differ from the present target in a single setting.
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
		// etcd has lost the plan that says whether the stores use leases. Turning leases off is always safe.
		next.Leases = metapb.LeaseStage_LEASE_STAGE_ENDING
	}
	next.Certain = d.Certain().Weaker(target)
	next.Assigned = proto.CloneOf(target)
	if plan.Assigned.LogOnDisk() {
		next.Assigned.RaftLog = metapb.RaftLog_RAFT_LOG_DISK
	}
	return next, nil
}

// Advance returns the plan for the next step of a change of durability, or nil if no step is due. The view must know
// all stores.
func (d Durability) Advance() *metapb.DurabilityPlan {
	plan := d.Plan()
	if !plan.IsChanging() && !plan.Leases.IsChanging() || len(d.unconfirmed()) > 0 {
		return nil
	}
	next := d.successor()
	switch {
	case plan.Leases.IsChanging():
		next.Leases = plan.Leases.Next()
	case !proto.Equal(plan.Assigned, plan.Target):
		next.Assigned = plan.Target
	case len(d.unmoved()) == 0:
		next.Certain = plan.Target
		next.Change = metapb.DurabilityChange_DURABILITY_CHANGE_UNSPECIFIED
	default:
		return nil
	}
	return next
}

// successor returns a copy of the plan, with a revision higher than that of the plan and of every store. A store can
// have a higher revision than the plan if etcd was restored from an old copy.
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

// unconfirmed lists the stores that are not known to follow the plan.
func (d Durability) unconfirmed() (ids []ident.StoreID) {
	for _, id := range d.view.StoreIDs() {
		if d.reportOf(id).GetRevision() != d.Plan().Revision || d.Leases().differs(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// ahead lists the stores that follow a durability plan which etcd has lost. These stores ignore the plan that is now
// in etcd, even if both plans have the same revision number.
func (d Durability) ahead() []ident.StoreID {
	return slices.DeleteFunc(d.view.StoreIDs(), func(id ident.StoreID) bool {
		revision := d.reportOf(id).GetRevision()
		return revision < d.Plan().Revision || revision == d.Plan().Revision && !d.Leases().differs(id)
	})
}

// unmoved lists the stores that must restart to move their logs.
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
