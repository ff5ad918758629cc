package meta

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Relocation is the etcd record that says that the drivers have started with existing data at new addresses (R69).
// This cluster may then be a clone, running on copies of another cluster's disks. The store addresses in etcd could
// lead to that other cluster, and must not be trusted.
type Relocation struct {
	// Boots has, by store ID, each store's boot number at the time when the drivers' addresses changed.
	Boots map[uint64]uint64 `json:"boots,omitempty"`
	// BackupID, if not zero, replaces the cluster ID in backups. A new one is chosen when the drivers' addresses
	// change, because this cluster may then be a clone. Its backups must not be confused with those of the original
	// cluster. FormerBackupID is the previous value.
	BackupID       ident.ClusterID `json:"backup_id,omitempty"`
	FormerBackupID ident.ClusterID `json:"former_backup_id,omitempty"`
}

// Doubts reports whether a store's address in etcd may be wrong. After the drivers' addresses have changed, this
// cluster may be a clone, and the address may belong to the original cluster. The doubt ends when the store registers
// again.
func (r Relocation) Doubts(s *metapb.Store) bool {
	boot, listed := r.Boots[s.GetId()]
	return listed && boot == s.GetBoot()
}

// Confirmed returns the stores whose addresses can be trusted. It filters the slice in place.
//
// Drivers that start at new addresses may be running on copies of another cluster's disks. The recorded store
// addresses would then lead to that other cluster. So a store's address must not be given out until the store has
// registered again.
func (r Relocation) Confirmed(stores []*metapb.Store) []*metapb.Store {
	return slices.DeleteFunc(stores, r.Doubts)
}

// ReadRelocation returns the record of the last change of the drivers' addresses. The result is zero if they have
// never changed.
func (t *Term) ReadRelocation(ctx context.Context) (r Relocation, err error) {
	err = t.readJSON(ctx, relocationKey, &r)
	return r, err
}

// CancelRelocation ends the precautions that Relocate took in case this cluster is a clone of another. Call it once
// it is clear that the drivers have only changed their addresses. The store addresses in etcd are then trusted again,
// and backups use the cluster's previous ID.
func (t *Term) CancelRelocation(ctx context.Context, r Relocation) error {
	return t.writeJSON(ctx, relocationKey, Relocation{BackupID: r.FormerBackupID})
}

// Relocate records that the drivers run at new addresses. Use it if etcd still has its data. If the drivers had to
// start a new etcd, use Import instead.
func (t *Term) Relocate(ctx context.Context) error {
	recordSet, err := t.RecordSet(ctx)
	if err != nil {
		return err
	}
	image := Image(recordSet.Since(0).Records)
	if err := image.Relocate(); err != nil {
		return err
	}
	// Delete the record of how far each store has synced its data. This cluster may run on copies of another
	// cluster's disks, taken at different times. A store's disk may then be older than this record. The driver would
	// conclude that the store has lost writes, and refuse it.
	writes := []clientv3.Op{clientv3.OpDelete(syncedKey)}
	for _, key := range append(keysOfProcesses(), relocationKey) {
		writes = append(writes, clientv3.OpPut(key, string(image[key])))
	}
	_, err = t.commit(ctx, nil, writes)
	return err
}

// keysOfProcesses lists the etcd keys that describe running processes, such as routers.
//
// These keys are cleared when the drivers start at new addresses. This cluster may then be a clone, and the keys
// would describe the original cluster's processes. If it is not a clone, no harm is done, because the processes
// report again.
func keysOfProcesses() []string { return []string{routersKey, backupsKey, driversKey, stopGrantKey} }

// Import copies the records of an old etcd into a new one, after all drivers have moved to new addresses. It also
// notes the move in a Relocation record. It does nothing if the new etcd already holds a cluster. Call Term.Prepare
// first.
func (t *Term) Import(ctx context.Context, former []*mvccpb.KeyValue) error {
	if _, exists, err := ReadCluster(ctx, t.etcd); exists || err != nil {
		return err
	}
	image, revision := Image{}, int64(0)
	var history History
	for _, kv := range former {
		if key := string(kv.Key); isRecord(key) {
			image[key] = kv.Value
			revision = max(revision, kv.ModRevision)
		} else if key == historyKey {
			if err := decodeJSON(kv.Key, kv.Value, &history); err != nil {
				return err
			}
		}
	}
	base, err := parseNumber(image[termBaseKey])
	version := base + uint64(revision)
	base = version + ident.DriverTermJump
	image[termBaseKey] = []byte(encodeNumber(base))
	// Add an entry to the history that marks the version at which the imported records end. Each store has a backup
	// copy of the old etcd's records. A copy with a higher version then reveals that the import has missed changes.
	history = append(history, PastTerm{Term: base, First: version})
	if err := errors.Join(err, image.putJSON(historyKey, history), image.Relocate()); err != nil {
		return err
	}
	if err := t.Stage(ctx, image); err != nil {
		return err
	}
	return t.Prepare(ctx)
}

// Relocate updates the records in m after the drivers have started at new addresses. The drivers may be running on
// copies of another cluster's disks. So Relocate marks the stores' recorded addresses as unconfirmed, and chooses a
// new ID for backups.
func (m Image) Relocate() error {
	var last Relocation
	if value := m[relocationKey]; value != nil {
		if err := decodeJSON([]byte(relocationKey), value, &last); err != nil {
			return err
		}
	}
	next := Relocation{Boots: map[uint64]uint64{}, BackupID: randomCluster(), FormerBackupID: last.BackupID}
	for _, kv := range m.under(storePrefix) {
		s, err := decodeStore(kv)
		if err != nil {
			return err
		}
		next.Boots[s.Id] = s.Boot
	}
	// Each change of the drivers' addresses gives the cluster a new ID for backups. If no store has registered since
	// the previous change, treat both changes as one. CancelRelocation must then restore the ID from before the first
	// change.
	if maps.Equal(next.Boots, last.Boots) {
		next.FormerBackupID = last.FormerBackupID
	}
	return m.putRelocation(next)
}

// RestoreAs changes the cluster's identity in this copy of etcd's records. It is used when copies of the stores' data
// directories are restored as a new cluster (R71).
func (m Image) RestoreAs(c Cluster) error {
	return errors.Join(m.putJSON(clusterKey, c), m.putRelocation(Relocation{}))
}

func (m Image) putRelocation(r Relocation) error {
	for _, key := range keysOfProcesses() {
		// Write a JSON null instead of deleting the key. Changes of etcd's records are copied to the stores, and a
		// deletion cannot be copied.
		m[key] = []byte("null")
	}
	return m.putJSON(relocationKey, r)
}

func (m Image) putJSON(key string, v any) error {
	value, err := encodeJSON(v)
	m[key] = []byte(value)
	return err
}

// DropCandidates deletes all keys of the drivers' leader election. In a cloned etcd, these keys name the drivers of
// the original cluster. Clients would otherwise be redirected to those drivers until the keys expired.
func DropCandidates(ctx context.Context, etcd *clientv3.Client) error {
	if _, err := etcd.Delete(ctx, electionPrefix+"/", clientv3.WithPrefix()); err != nil {
		return fmt.Errorf("remove the former candidates from etcd: %w", err)
	}
	return nil
}
