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

// Relocation records that the drivers have started with their old data at new addresses (R69). They may be running on
// copied disks while the original cluster still exists, so the recorded store addresses may lead to the original's
// stores. The record may be written at any feature level, because older drivers never read its key.
type Relocation struct {
	// Boots has, by store ID, each store's boot number at the time when the drivers' addresses changed.
	Boots map[uint64]uint64 `json:"boots,omitempty"`
	// BackupID, if not zero, identifies the cluster in backups. Drivers that start at new addresses may belong to a
	// copy of another cluster. They choose a new BackupID, so that their backups are not confused with the
	// original's. FormerBackupID is the previous value.
	BackupID       ident.ClusterID `json:"backup_id,omitempty"`
	FormerBackupID ident.ClusterID `json:"former_backup_id,omitempty"`
}

// Doubts reports whether a store's recorded address cannot be trusted, because the store has not registered since the
// drivers' addresses changed. If this cluster is a copy of another, the address may lead to the original's store.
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

// CancelRelocation undoes Relocate. Relocate assumes that drivers at new addresses may belong to a copy of the
// cluster. Call CancelRelocation once it is clear that the drivers have merely moved. The stores' recorded addresses
// are then trusted again, and backups use the cluster's previous ID.
func (t *Term) CancelRelocation(ctx context.Context, r Relocation) error {
	return t.writeJSON(ctx, relocationKey, Relocation{BackupID: r.FormerBackupID})
}

// Relocate records that the drivers run at new addresses. Use it if etcd still has its data. If the drivers had to
// start a new etcd, use Import instead.
func (t *Term) Relocate(ctx context.Context) error {
	snapshot, err := t.Snapshot(ctx)
	if err != nil {
		return err
	}
	image := Image(snapshot.Since(0).Records)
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
// The drivers clear these keys when they start at new addresses. Their data may have been copied from another
// cluster, and the keys would then describe that cluster's processes. Clearing is harmless if the drivers have merely
// moved, because the processes report again.
func keysOfProcesses() []string { return []string{routersKey, backupsKey, driversKey, stopGrantKey} }

// Import fills a new etcd with the records of the old one. That is needed when all drivers have moved to new
// addresses. Like Relocate, it also records the move. It must be called after Prepare, and does nothing if the new
// etcd already has a cluster.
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
	// Record the last version of the old etcd's records, as a dummy entry in the history of leadership terms. Each
	// store keeps a copy of these records. If a store later shows a higher version, the driver knows that some
	// changes were not imported.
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
	// If the drivers change addresses twice, and no store registers in between, treat the two changes as one. Keep
	// the ID that backups used before the first change, so that CancelRelocation can restore it.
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
