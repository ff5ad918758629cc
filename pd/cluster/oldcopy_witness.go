package cluster

import (
	"fmt"
	"maps"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The placement driver remembers each store's boot, synced sequence number and address. With these, the driver can
// tell a store from a copy of the store's data directory (R1, R69), and notice when its own records are outdated
// (R70).

// Synced is the highest sequence number of the engine that one boot of a store has reported as synced.
type Synced struct {
	Store    ident.StoreID
	Boot     uint64
	Sequence uint64
}

// Synced returns how far each store has synced. The next leader needs that to refuse old copies of data directories.
func (v *View) Synced() (all []Synced) {
	for _, s := range v.sortedStores() {
		if s.synced != 0 {
			all = append(all, Synced{s.id(), s.record.Boot, s.synced})
		}
	}
	return all
}

// RestoreSynced records how far a store had synced according to an earlier leader.
func (v *View) RestoreSynced(earlier Synced) {
	if s := v.stores[earlier.Store]; s != nil && s.record.Boot == earlier.Boot {
		s.synced = max(s.synced, earlier.Sequence)
	}
}

// RecordOf returns the record of the caller's store, or nil if there is none for its directory.
func (v *View) RecordOf(caller *pdpb.RegisterRequest) *metapb.Store {
	if s := v.stores[ident.StoreID(caller.GetStore())]; s != nil && s.record.DirectoryId == caller.DirectoryId {
		return s.record
	}
	return nil
}

// Vouched reports whether enough stores of some shard have confirmed that the driver's records are current (R51).
//
// Each store keeps a copy of the records. The given map has an entry for each store that has reported and has nothing
// newer than etcd. The entry is true if the store has a copy, and false if not. A store without a copy proves
// nothing. But the records are accepted once all stores of a shard have reported, because no other store is left to
// ask. Stores without replicas do not count, because their copies may come from this very driver.
func (v *View) Vouched(reported map[uint64]bool, needsMajority bool) bool {
	for _, sh := range v.shards {
		var stores, heard, vouching int
		for _, id := range sh.record.Stores {
			if s := v.stores[ident.StoreID(id)]; s == nil || s.record.State == metapb.StoreState_STORE_STATE_REMOVED {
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
	return !v.bootstrapped
}

// CheckMove refuses a store that registers at a new address while it may still run at its recorded address. The
// refused store tries again.
func (v *View) CheckMove(caller *pdpb.RegisterRequest, now time.Time) error {
	record := v.RecordOf(caller)
	if record == nil || record.Addr == caller.Addr || record.State == metapb.StoreState_STORE_STATE_REMOVED {
		return nil
	}
	s := v.stores[ident.StoreID(record.Id)]
	if s.absent || v.silence(s, now) > v.timing.Disconnected {
		return nil
	}
	return v.refuseConflict(caller, now,
		fmt.Sprintf("the process at %s claims to be store %d, which may still run at %s", phrase.Printable(caller.Addr), record.Id, record.Addr),
		"stop one of them; a clone needs placement drivers of its own in --pd (docs/operations/volume-snapshots.md)")
}

// RefuseUnknownRecords returns the error for a store that has seen records which the driver lacks.
func (v *View) RefuseUnknownRecords(caller *pdpb.RegisterRequest, now time.Time) error {
	return v.refuseConflict(caller, now,
		fmt.Sprintf("store %d at %s is refused, because it has seen records that the placement drivers lack", caller.Store, phrase.Printable(caller.Addr)),
		"if it comes from a clone or from before a restore, stop it; if the drivers run on old directories, "+
			"recover them from the stores (docs/operations/volume-snapshots.md)")
}

// Conflict records the refusal of a process that claims to be a known store, but may run on a copy of that store's
// data.
type Conflict struct {
	Store         ident.StoreID
	Cause, Remedy string
	at            time.Time
}

func (v *View) refuseConflict(caller *pdpb.RegisterRequest, now time.Time, cause, remedy string) error {
	addr := phrase.Printable(caller.Addr)
	if v.conflicts == nil {
		v.conflicts = map[string]Conflict{}
	}
	maps.DeleteFunc(v.conflicts, func(at string, c Conflict) bool { return at == addr || now.Sub(c.at) > conflictShown })
	if len(v.conflicts) < maxConflicts {
		v.conflicts[addr] = Conflict{ident.StoreID(caller.Store), cause, remedy, now}
	}
	return fmt.Errorf("%s: %s", cause, remedy)
}
