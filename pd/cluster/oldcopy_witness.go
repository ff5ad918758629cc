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

// The placement driver remembers each store's boot and address, and the last RocksDB sequence number that the store
// has synced to disk. With these, the driver can tell the real store from a process that runs on a copy of its data
// directory (R1, R69). It can also notice when its own records in etcd are outdated (R70).

// Synced says how far a store has synced its data to disk in one boot. Sequence is the highest RocksDB sequence
// number that it has reported as synced.
type Synced struct {
	Store    ident.StoreID
	Boot     uint64
	Sequence uint64
}

// Synced returns how far each store has synced its data to disk. The caller saves the result for the next leading
// driver. If a store later starts with less data, that driver can tell that the store uses an old copy of its
// directory.
func (v *View) Synced() (all []Synced) {
	for _, s := range v.sortedStores() {
		if s.synced != 0 {
			all = append(all, Synced{s.id(), s.record.Boot, s.synced})
		}
	}
	return all
}

// RestoreSynced tells a new leading driver how far a store had synced its data to disk. The previous leader saved
// this value. It is ignored if the store has restarted since.
func (v *View) RestoreSynced(earlier Synced) {
	if s := v.stores[earlier.Store]; s != nil && s.record.Boot == earlier.Boot {
		s.synced = max(s.synced, earlier.Sequence)
	}
}

// RecordOf returns the etcd record of the store that sent the request. It returns nil if the store is unknown, or is
// registered with a different data directory.
func (v *View) RecordOf(caller *pdpb.RegisterRequest) *metapb.Store {
	if s := v.stores[ident.StoreID(caller.GetStore())]; s != nil && s.record.DirectoryId == caller.DirectoryId {
		return s.record
	}
	return nil
}

// Vouched reports whether enough stores vouch that the records in etcd are up to date (R51). Each store keeps a copy
// of these records. A store vouches when its copy is not newer than etcd. The map "reported" has true for a store
// that vouches, and false for a store without a copy.
//
// At least one shard must meet one of these conditions:
//   - A majority of its stores vouches.
//   - One of its stores vouches, and needsMajority is false.
//   - All its stores are in the map, so none is left to ask.
//
// Stores without replicas do not count, because they may have got their copies from the etcd that is being checked.
// The result is always true while the cluster is being created.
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
		if 2*vouching > stores || (vouching > 0 && !needsMajority) || (heard > 0 && heard == stores) {
			return true
		}
	}
	return !v.bootstrapped
}

// CheckMove refuses a store that registers at a new address while it may still run at its old address. The refusal is
// temporary: a store that has really moved is accepted on a later retry.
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

// RefuseUnknownRecords returns the error for a store whose copy of the etcd records has changes that etcd lacks.
// Either the store comes from a clone of the cluster, or etcd has gone back to an older state.
func (v *View) RefuseUnknownRecords(caller *pdpb.RegisterRequest, now time.Time) error {
	return v.refuseConflict(caller, now,
		fmt.Sprintf("store %d at %s is refused, because it has seen records that the placement drivers lack", caller.Store, phrase.Printable(caller.Addr)),
		"if it comes from a clone or from before a restore, stop it; if the drivers run on old directories, "+
			"recover them from the stores (docs/operations/volume-snapshots.md)")
}

// Conflict describes a process that the driver has refused as a suspected clone. The process has the ID of a known
// store, but seems to use a copy of that store's data directory.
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
