package localspace

import (
	"cmp"
	"fmt"
	"sync"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
)

// Records reads and writes what a store persists about itself, such as its identity and its list of replicas. Open
// fills the exported fields.
type Records struct {
	engine engine.Engine
	view   engine.View

	Identity *localpb.Identity
	Boot     *localpb.Boot
	// Former is the most recent boot that finished loading the Raft logs, not counting the current boot. It is nil if
	// there is none.
	//
	// The store compares the current boot with Former to detect a power failure. Boots that failed sooner are
	// skipped, because they did not record which replicas had lost data.
	Former *localpb.Boot
	// Found describes the database as it was at startup, before this boot wrote to it. It holds the last recorded
	// boot and the engine's sequence number, which grows with each write.
	Found *metapb.BootMark
	// plan describes the latest change of the cluster's durability settings, which may still be under way. It is nil
	// if the settings have never changed. An existing store reads it from disk, and a new store gets it when it
	// registers.
	plan *metapb.DurabilityPlan
	// bootRecord is held while the running store updates the stored record of this boot.
	bootRecord sync.Mutex
}

// Open reads the records that a store keeps about itself, and creates an identity for a new store. It also syncs a
// record of this boot, which must happen before the store sends any message (R1).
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

// Inspect reads the records of a stopped store. Unlike Open it records no boot, and fills only Identity and Former.
func Inspect(e engine.Engine) (*Records, error) {
	view, err := e.View(engine.Local)
	if err != nil {
		return nil, fmt.Errorf("open the local space: %w", err)
	}
	l := &Records{engine: e, view: view, Identity: &localpb.Identity{}, Former: &localpb.Boot{}}
	_, identityErr := l.read(identityKey, l.Identity)
	known, err := l.read(formerKey, l.Former)
	if err == nil && !known {
		_, err = l.read(bootKey, l.Former)
	}
	if err := cmp.Or(identityErr, err); err != nil {
		view.Release()
		return nil, err
	}
	return l, nil
}

// Close releases the engine view through which the records are read.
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

// SetDurability gives a new store the cluster's durability settings, which Admit then persists. "created" holds the
// cluster's original settings. "plan" is their latest change, or nil if there was none.
//
// The call does nothing if the store has already joined. Such a store learns of changes through store.Durability.
func (l *Records) SetDurability(created *metapb.Durability, plan *metapb.DurabilityPlan) {
	if l.Identity.Store != 0 {
		return // The store has already joined, so change nothing. Other goroutines may be reading l.Identity and l.plan.
	}
	l.Identity.Durability = cmp.Or(plan.GetAssigned(), created).Settled()
	l.plan = plan
}

// SetReads tells a new store whether the cluster was created with read leases. Records.Admit persists this setting
// later.
//
// If the store has already joined, SetReads only checks that r matches the persisted setting. Leases are safe only if
// all stores honour them. So a later switch must go through a DurabilityPlan, which changes the whole cluster.
func (l *Records) SetReads(r *metapb.Reads) error {
	switch {
	case l.Identity.Store == 0:
		l.Identity.Reads = r
	case r.GetLease() != l.Leases():
		return fmt.Errorf("the placement driver says that the cluster was created with reads.lease %v, and this store was admitted with %v: "+
			"the placement driver's data was replaced; restore it, or else %s", r.GetLease(), l.Leases(), lineage.KeepDirectory)
	}
	return nil
}

// Leases reports whether the setting reads.lease was on when the cluster was created.
func (l *Records) Leases() bool { return l.Identity.Reads.GetLease() }

// DurabilityPlan returns the durability settings with which this boot started, such as raft.log and wal.sync. An
// existing store has read them from disk, and a new store has got them from the placement driver. If the settings
// were being changed at that time, the result describes the change too.
func (l *Records) DurabilityPlan() *metapb.DurabilityPlan {
	return cmp.Or(l.plan, metapb.FirstPlan(l.Identity.Durability))
}

// SaveDurabilityPlan persists and syncs new durability settings. It does not update the copy in memory, so
// l.DurabilityPlan returns the old settings until the store restarts.
func (l *Records) SaveDurabilityPlan(plan *metapb.DurabilityPlan) error {
	return l.save(durabilityKey, &localpb.Durability{Format: Format, Plan: plan}, true)
}

// LogWasOnDisk reports whether the store's existing Raft log files were written with raft.log=disk.
func (l *Records) LogWasOnDisk() bool {
	return cmp.Or(l.Former.GetRaftLog(), l.Identity.Durability.GetRaftLog()) == metapb.RaftLog_RAFT_LOG_DISK
}

// SaveAddresses persists the addresses of the cluster's stores.
func (l *Records) SaveAddresses(a *localpb.Addresses) error {
	a.Format = Format
	return l.save(addressesKey, a, false)
}

// Addresses returns the last saved addresses of the cluster's stores.
func (l *Records) Addresses() (*localpb.Addresses, error) {
	a := &localpb.Addresses{}
	_, err := l.read(addressesKey, a)
	return a, err
}

// SaveLife persists the newest known boot of another store.
func (l *Records) SaveLife(store ident.StoreID, seen *metapb.BootMark) error {
	life := &localpb.Life{Format: Format, Boot: seen.Boot, Nonce: seen.Nonce, Sequence: seen.Sequence, LastActive: seen.LastActive}
	return l.save(numberedKey(lifePrefix, uint64(store)), life, true)
}

// Lives returns the newest known boot of each other store. A life is another word for a boot.
func (l *Records) Lives() (map[ident.StoreID]*metapb.BootMark, error) {
	lives := map[ident.StoreID]*metapb.BootMark{}
	err := l.each(lifePrefix, func(number uint64, value []byte) error {
		life := &localpb.Life{}
		if err := parse(value, life); err != nil {
			return err
		}
		lives[ident.StoreID(number)] = &metapb.BootMark{Boot: life.Boot, Nonce: life.Nonce, Sequence: life.Sequence, LastActive: life.LastActive}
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
