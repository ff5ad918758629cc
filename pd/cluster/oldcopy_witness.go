package cluster

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Witness is the part of a view that tells stores from their copies (R1, R69), and that reports the processes
// with which the driver disagrees (R70).
type Witness struct{ view *View }

// WitnessIn returns the witness of a view.
func WitnessIn(v *View) Witness { return Witness{v} }

// Synced is what a boot of a store has reported as synced.
type Synced struct {
	Store    ident.StoreID
	Boot     uint64
	Sequence uint64
}

// Synced returns what the next term must know to refuse old copies.
func (w Witness) Synced() (all []Synced) {
	for _, s := range w.view.sortedStores() {
		if s.synced != 0 {
			all = append(all, Synced{s.id(), s.record.Boot, s.synced})
		}
	}
	return all
}

// Restore applies what an earlier term knew.
func (w Witness) Restore(earlier Synced) {
	if s := w.view.stores[earlier.Store]; s != nil && s.record.Boot == earlier.Boot {
		s.synced = max(s.synced, earlier.Sequence)
	}
}

// RecordOf returns the record of the caller's store, or nil if there is none for its directory.
func (w Witness) RecordOf(caller *pdpb.RegisterRequest) *metapb.Store {
	if s := w.view.stores[ident.StoreID(caller.GetStore())]; s != nil && s.record.DirectoryId == caller.DirectoryId {
		return s.record
	}
	return nil
}

// Vouched reports whether enough stores have found the driver's records current (R51). Those in reported had no
// newer copy; the value is false if a store had none at all. Such a store proves nothing, but once all stores of a
// shard have reported, no other is left to ask. A store without replicas may have its copy from this driver.
func (w Witness) Vouched(reported map[uint64]bool, needsMajority bool) bool {
	for _, sh := range w.view.shards {
		var stores, heard, vouching int
		for _, id := range sh.record.Stores {
			if s := w.view.stores[ident.StoreID(id)]; s == nil || s.record.State == metapb.StoreState_STORE_STATE_REMOVED {
				continue
			}
			stores++
			if vouches, ok := reported[id]; ok {
				heard++
				if vouches {
					vouching++
				}
			}
		}
		if 2*vouching > stores || vouching > 0 && !needsMajority || heard > 0 && heard == stores {
			return true
		}
	}
	return !w.view.bootstrapped
}

// CheckMove refuses a store at a new address while it may still run at the recorded one. The caller tries again.
func (w Witness) CheckMove(caller *pdpb.RegisterRequest, now time.Time) error {
	v, record := w.view, w.RecordOf(caller)
	if record == nil || record.Addr == caller.Addr || record.State == metapb.StoreState_STORE_STATE_REMOVED {
		return nil
	}
	s := v.stores[ident.StoreID(record.Id)]
	if s.absent || v.silence(s, now) > v.timing.Disconnected {
		return nil
	}
	return w.refuse(caller, now, issuef("the process at %s claims to be store %d, which may still run at %s", printable(caller.Addr), record.Id, record.Addr).
		do("stop one of them; a clone needs placement drivers of its own in --pd (docs/operations/volume-snapshots.md)"))
}

// RefuseUnknownRecords returns the error for a store that has seen records which the driver lacks.
func (w Witness) RefuseUnknownRecords(caller *pdpb.RegisterRequest, now time.Time) error {
	return w.refuse(caller, now, issuef("store %d at %s is refused, because it has seen records that the placement drivers lack", caller.Store, printable(caller.Addr)).
		do("if it comes from a clone or from before a restore, stop it; if the drivers run on old directories, "+
			"recover them from the stores (docs/operations/volume-snapshots.md)"))
}

type conflict struct {
	issue Issue
	at    time.Time
}

func (w Witness) refuse(caller *pdpb.RegisterRequest, now time.Time, issue Issue) error {
	v, addr := w.view, printable(caller.Addr)
	issue.Kind, issue.Store = pdpb.FindingConflict, ident.StoreID(caller.Store)
	if v.conflicts == nil {
		v.conflicts = map[string]conflict{}
	}
	maps.DeleteFunc(v.conflicts, func(at string, c conflict) bool { return at == addr || now.Sub(c.at) > conflictShown })
	if len(v.conflicts) < maxConflicts {
		v.conflicts[addr] = conflict{issue, now}
	}
	return errors.New(issue.String())
}

// findConflicts reports the stores that the driver refuses, and the routers that refuse the driver.
func (w Witness) findConflicts(now time.Time) (all []Issue) {
	v := w.view
	for _, addr := range slices.Sorted(maps.Keys(v.conflicts)) {
		c := v.conflicts[addr]
		s := v.stores[c.issue.Store]
		if admitted := v.present(s, now) && s.record.Addr == addr; !admitted && now.Sub(c.at) <= conflictShown {
			all = append(all, c.issue)
		}
	}
	for _, id := range v.Roster() {
		if r := v.roster[id]; v.routerPresent(r, now) && r.state.GetRefusal() != "" {
			issue := issuef("%v keeps its users and routes, because %s", id, printable(r.state.Refusal)).
				do("if the drivers run on old directories, recover them from the stores; if their users are right, restart the router (docs/operations/volume-snapshots.md)")
			issue.Kind, issue.Router = pdpb.FindingConflict, id.Addr
			all = append(all, issue)
		}
	}
	return all
}
