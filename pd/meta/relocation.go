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

// Relocation records that the drivers have started with their old records at new addresses (R69). The cluster may
// thus be a clone, and the recorded store addresses may belong to the original cluster. The record needs no feature
// level, because a driver that does not know its key never reads it.
type Relocation struct {
	// Boots has each store's boot number at the time of the relocation.
	Boots map[uint64]uint64 `json:"boots,omitempty"`
	// BackupID, if not zero, identifies the cluster in backups. The field FormerBackupID is the ID that was used
	// before this relocation.
	BackupID       ident.ClusterID `json:"backup_id,omitempty"`
	FormerBackupID ident.ClusterID `json:"former_backup_id,omitempty"`
}

// Doubts reports whether a store has not registered since the relocation, so that its recorded address may be
// that of the original cluster's store.
func (r Relocation) Doubts(s *metapb.Store) bool {
	boot, listed := r.Boots[s.GetId()]
	return listed && boot == s.GetBoot()
}

// Confirmed drops the stores that have not registered since the relocation, because their recorded addresses must not
// be given out. It modifies its argument.
func (r Relocation) Confirmed(stores []*metapb.Store) []*metapb.Store {
	return slices.DeleteFunc(stores, r.Doubts)
}

// ReadRelocation returns the last relocation, zero if there was none.
func (t *Term) ReadRelocation(ctx context.Context) (r Relocation, err error) {
	err = t.readJSON(ctx, relocationKey, &r)
	return r, err
}

// CancelRelocation records that only the drivers have moved, so that the cluster is no clone.
func (t *Term) CancelRelocation(ctx context.Context, r Relocation) error {
	return t.writeJSON(ctx, relocationKey, Relocation{BackupID: r.FormerBackupID})
}

// Relocate records that the drivers run at new addresses. It is for an etcd that has kept its data through the move.
func (t *Term) Relocate(ctx context.Context) error {
	snapshot, err := t.Snapshot(ctx)
	if err != nil {
		return err
	}
	image := Image(snapshot.Since(0).Records)
	if err := image.Relocate(); err != nil {
		return err
	}
	// Forget how far the stores had synced. In a clone, their directories may have been copied earlier than the
	// driver's.
	writes := []clientv3.Op{clientv3.OpDelete(syncedKey)}
	for _, key := range append(keysOfProcesses(), relocationKey) {
		writes = append(writes, clientv3.OpPut(key, string(image[key])))
	}
	_, err = t.commit(ctx, nil, writes)
	return err
}

// keysOfProcesses lists the records that describe running processes, which a clone of the cluster does not have.
// Processes that still run report again.
func keysOfProcesses() []string { return []string{routersKey, backupsKey, driversKey, stopGrantKey} }

// Import writes the records of the former etcd to a new etcd, and records that the drivers have moved. It must be
// called after Prepare. It does nothing if the new etcd already has a cluster.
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
	// Add a term that marks where the former etcd's last term ended. A store whose copy of the records goes beyond
	// that point is then noticed.
	history = append(history, PastTerm{Term: base, First: version})
	if err := errors.Join(err, image.putJSON(historyKey, history), image.Relocate()); err != nil {
		return err
	}
	if err := t.Stage(ctx, image); err != nil {
		return err
	}
	return t.Prepare(ctx)
}

// Relocate records in the image that the drivers run at new addresses.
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
	if maps.Equal(next.Boots, last.Boots) { // no store has registered since the last relocation
		next.FormerBackupID = last.FormerBackupID
	}
	return m.putRelocation(next)
}

// RestoreAs gives the image the identity of another cluster, whose stores run on copies of the recorded stores'
// directories (R71).
func (m Image) RestoreAs(c Cluster) error {
	return errors.Join(m.putJSON(clusterKey, c), m.putRelocation(Relocation{}))
}

func (m Image) putRelocation(r Relocation) error {
	for _, key := range keysOfProcesses() {
		m[key] = []byte("null") // overwrite instead of deleting, because records must never be deleted
	}
	return m.putJSON(relocationKey, r)
}

func (m Image) putJSON(key string, v any) error {
	value, err := encodeJSON(v)
	m[key] = []byte(value)
	return err
}

// DropCandidates deletes all keys of the leader election. In a clone of an etcd, these keys name the drivers of the
// original cluster. Callers would be sent to those drivers until the leases expire.
func DropCandidates(ctx context.Context, etcd *clientv3.Client) error {
	if _, err := etcd.Delete(ctx, electionPrefix+"/", clientv3.WithPrefix()); err != nil {
		return fmt.Errorf("remove the former candidates from etcd: %w", err)
	}
	return nil
}
