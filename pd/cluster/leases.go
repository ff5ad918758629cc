package cluster

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Leases coordinates a change of the setting reads.lease across the stores (R80).
//
// A leader "uses" a lease when it serves reads without asking its followers. A voter "honours" a lease by refusing to
// vote until the lease has expired. Invariant: while any store uses leases, all stores must honour them, even stores
// that are down.
//
// So every change begins with a stage in which leases are honoured but not used. That holds even if the change
// cancels an unfinished one. Durability.Advance ends the stage once all stores have confirmed it. The current stage
// is part of metapb.DurabilityPlan, so it reaches the stores together with the durability settings.
type Leases struct{ durability Durability }

// Leases returns the helper that manages changes of the setting reads.lease.
func (d Durability) Leases() Leases { return Leases{d} }

// Target returns the value of reads.lease that the administrator has asked for.
func (l Leases) Target() bool { return l.stage().Next().Used() }

// Change begins to turn read leases on or off. It returns the updated durability settings to store in etcd, or nil if
// this value has been requested already.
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

// mayBeUsed reports whether any store may serve reads under a lease. It checks the stores' reports as well as the
// setting in etcd, because etcd may have been restored from an old copy.
func (l Leases) mayBeUsed() bool {
	d := l.durability
	return l.stage().Honoured() || slices.ContainsFunc(d.view.StoreIDs(), func(id ident.StoreID) bool { return d.reportOf(id).GetLeases().Used() })
}

// differs reports whether a store and etcd disagree on whether read leases are off, starting, on or ending. It is
// false for a store that has not reported that.
func (l Leases) differs(id ident.StoreID) bool {
	reported := l.durability.reportOf(id).GetLeases()
	return reported != metapb.LeaseStage_LEASE_STAGE_UNSPECIFIED && reported != l.stage()
}

// lost lists the stores that have a newer value of reads.lease than etcd has. This happens if etcd has lost a change,
// for example in a restore from a backup.
func (l Leases) lost() []ident.StoreID {
	return slices.DeleteFunc(l.durability.ahead(), func(id ident.StoreID) bool { return !l.differs(id) })
}
