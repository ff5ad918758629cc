package cluster

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Leases leads the stores through a change of reads.lease (R80).
//
// The stage of the change is a field of the durability plan, so stores receive, sync and confirm the stage with that
// plan. Every change, even a change that reverses another, begins with a stage in which voters honour leases but
// leaders do not use them. Durability.Advance ends that stage once all stores have confirmed it.
//
// Invariant: while any store uses leases, all stores honour them, including stores that are down.
type Leases struct{ durability Durability }

// Leases returns the part of the view that changes reads.lease.
func (d Durability) Leases() Leases { return Leases{d} }

// Target returns the value of reads.lease that the administrator has asked for.
func (l Leases) Target() bool { return l.stage().Next().Used() }

// Change returns the plan that begins to turn leases on or off, or nil if the requested value is the target already.
func (l Leases) Change(on bool) (*metapb.DurabilityPlan, error) {
	d := l.durability
	if on == l.Target() && len(d.ahead()) == 0 {
		return nil, nil
	}
	if lost := slices.DeleteFunc(d.ahead(), d.runsWithTarget); len(lost) > 0 {
		return nil, fmt.Errorf("%s a durability that etcd does not record, and this change would replace it; "+
			"first set wal.sync again with `miructl config set`", phrase.StoresHave(lost))
	}
	next := d.successor()
	next.Leases = metapb.LeaseStage_LEASE_STAGE_ENDING
	if on {
		next.Leases = metapb.LeaseStage_LEASE_STAGE_STARTING
	}
	return next, nil
}

func (l Leases) stage() metapb.LeaseStage {
	return l.durability.Stored().LeaseStage(l.durability.view.settings.GetReads().GetLease())
}

// mayBeUsed reports whether any store may serve reads under a lease. It also checks the stores' reports, because
// a store may follow a newer plan than an etcd that was restored from an old copy.
func (l Leases) mayBeUsed() bool {
	d := l.durability
	return l.stage().Honoured() || slices.ContainsFunc(d.view.StoreIDs(), func(id ident.StoreID) bool { return d.reportOf(id).GetLeases().Used() })
}

// differs reports whether the lease stage that a store has reported differs from the plan's. Older releases report no
// stage.
func (l Leases) differs(id ident.StoreID) bool {
	reported := l.durability.reportOf(id).GetLeases()
	return reported != metapb.LeaseStage_LEASE_STAGE_UNSPECIFIED && reported != l.stage()
}

// lost lists the stores whose lease setting comes from a durability plan that etcd has lost.
func (l Leases) lost() []ident.StoreID {
	return slices.DeleteFunc(l.durability.ahead(), func(id ident.StoreID) bool { return !l.differs(id) })
}
