package localspace

import (
	"cmp"
	"fmt"
	"sync"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
)

// Records reads and writes the local space of one store. Open fills the exported fields.
type Records struct {
	engine engine.Engine
	view   engine.View

	Identity *localpb.Identity
	Boot     *localpb.Boot
	// Former is the last boot that got as far as resuming the Raft logs, or nil. Boots that ended earlier do not
	// count, because they have not recorded the damage of a power loss.
	Former *localpb.Boot
	// Found is the state in which this start found the database: the recorded boot, and the sequence number.
	Found *metapb.BootMark
	// plan is the durability plan that was saved before this start, or given to a new store. It is nil if there is
	// none.
	plan *metapb.DurabilityPlan
	// bootRecord orders the changes that a running store makes to its boot record.
	bootRecord sync.Mutex
}

// Open reads the local space, creates an identity if there is none, and syncs a new boot
// record before any message is sent (R1).
func Open(e engine.Engine, start Start) (*Records, error) {
	view, err := e.View(engine.Local)
	if err != nil {
		return nil, fmt.Errorf("open the local space: %w", err)
	}
	l := &Records{engine: e, view: view, Identity: &localpb.Identity{}}
	if err := l.begin(start); err != nil {
		view.Release()
		return nil, err
	}
	return l, nil
}

// Close releases the local space.
func (l *Records) Close() { l.view.Release() }

// Admit persists the IDs that the placement driver assigned, and the cluster's settings.
func (l *Records) Admit(cluster ident.ClusterID, store ident.StoreID) error {
	l.Identity.Cluster, l.Identity.Store = uint64(cluster), uint64(store)
	b := l.engine.NewBatch()
	defer b.Release()
	put(b, identityKey, l.Identity)
	if l.plan != nil {
		put(b, durabilityKey, &localpb.Durability{Format: Format, Plan: l.plan})
	}
	if err := l.engine.Commit(b, true); err != nil {
		return fmt.Errorf("record the store's admission: %w", err)
	}
	return nil
}

// SetDurability sets the durability of a new store, which Admit then persists. The plan is nil if the cluster has
// never changed its durability. A store that has been admitted learns of changes through store.Durability.
func (l *Records) SetDurability(created *metapb.Durability, plan *metapb.DurabilityPlan) {
	if l.Identity.Store != 0 {
		return // do not write the fields, because other goroutines are already reading them
	}
	l.Identity.Durability = cmp.Or(plan.GetAssigned(), created).Settled()
	l.plan = plan
}

// SetReads sets the read mode that the cluster was created with; Admit persists it. After admission only a
// cluster-wide DurabilityPlan can change the mode, because leases depend on all stores.
func (l *Records) SetReads(r *metapb.Reads) error {
	switch {
	case l.Identity.Store == 0:
		l.Identity.Reads = r
	case r.GetLease() != l.Leases():
		return fmt.Errorf("the placement driver says that the cluster was created with reads.lease %v, and this store was admitted with %v: "+
			"the placement driver's data was replaced; restore it, or start the store on an empty directory", r.GetLease(), l.Leases())
	}
	return nil
}

// Leases reports whether the cluster was created with leases.
func (l *Records) Leases() bool { return l.Identity.Reads.GetLease() }

// DurabilityPlan returns the plan that the store followed when its previous boot ended.
func (l *Records) DurabilityPlan() *metapb.DurabilityPlan {
	return cmp.Or(l.plan, metapb.FirstPlan(l.Identity.Durability))
}

// SaveDurabilityPlan syncs the plan that the store follows from now on. The method DurabilityPlan returns this plan
// only after the next start.
func (l *Records) SaveDurabilityPlan(plan *metapb.DurabilityPlan) error {
	return l.save(durabilityKey, &localpb.Durability{Format: Format, Plan: plan}, true)
}

// LogWasOnDisk reports whether the existing Raft log files, which the manifest lists, were written with
// raft.log=disk.
func (l *Records) LogWasOnDisk() bool {
	return cmp.Or(l.Former.GetRaftLog(), l.Identity.Durability.GetRaftLog()) == metapb.RaftLog_RAFT_LOG_DISK
}

// SaveAddresses persists the addresses of the cluster's stores.
func (l *Records) SaveAddresses(a *localpb.Addresses) error {
	a.Format = Format
	return l.save(addressesKey, a, false)
}

// Addresses returns the last saved addresses.
func (l *Records) Addresses() (*localpb.Addresses, error) {
	a := &localpb.Addresses{}
	_, err := l.read(addressesKey, a)
	return a, err
}

// SaveLife persists the newest known boot of another store.
func (l *Records) SaveLife(store ident.StoreID, seen *metapb.BootMark) error {
	life := &localpb.Life{Format: Format, Boot: seen.Boot, Nonce: seen.Nonce, Sequence: seen.Sequence}
	return l.save(numberedKey(lifePrefix, uint64(store)), life, true)
}

// Lives returns the newest known boots of other stores.
func (l *Records) Lives() (map[ident.StoreID]*metapb.BootMark, error) {
	lives := map[ident.StoreID]*metapb.BootMark{}
	err := l.each(lifePrefix, func(number uint64, value []byte) error {
		life := &localpb.Life{}
		if err := parse(value, life); err != nil {
			return err
		}
		lives[ident.StoreID(number)] = &metapb.BootMark{Boot: life.Boot, Nonce: life.Nonce, Sequence: life.Sequence}
		return nil
	})
	return lives, err
}

// Manifest reads the list of valid segment files, empty if there is none.
func (l *Records) Manifest() (segment.Manifest, error) {
	value, ok, err := l.view.Get(segmentsKey)
	if err != nil || !ok {
		return segment.Manifest{}, err
	}
	v, err := segment.DecodeManifest(value)
	if err != nil {
		return v, fmt.Errorf("the manifest of the log files: %w", err)
	}
	return v, nil
}

// PutManifest replaces the list of valid segment files.
func PutManifest(b engine.Batch, v segment.Manifest) { b.Put(engine.Local, segmentsKey, v.Append(nil)) }
