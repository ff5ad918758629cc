package pd

import (
	"context"
	"slices"
	"sync"

	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// reportedMode is the driver's copy of the cluster's mode: read-write, read-only or standby. The shards own and
// enforce the mode. Routers learn it from the shards, and report it to the driver.
//
// The driver shows the mode in cluster health, and refuses changes of the access policy that the mode forbids. It
// saves the mode in etcd, so that the mode is known even while no router runs.
type reportedMode struct {
	mu     sync.Mutex
	newest meta.Mode // guarded by the field mu
	// stored is the cluster's mode as last saved in etcd. Only the coordinator uses this field.
	stored meta.Mode
}

func (m *reportedMode) load(ctx context.Context, from *meta.Term) (err error) {
	m.stored, err = from.ReadMode(ctx)
	m.newest = m.stored
	return err
}

// apply records the cluster mode that a router has reported. It returns whether the mode has changed.
func (m *reportedMode) apply(seen *pdpb.ObservedMode) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.newest
	if seen.GetEpoch() > before.Epoch {
		m.newest = meta.Mode{Name: plainText(seen.Name), Epoch: seen.Epoch}
	}
	return m.newest.Name != before.Name
}

func (m *reportedMode) get() meta.Mode {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.newest
}

// The method "store" saves the cluster's mode in etcd if it has changed.
//
// It writes nothing while the cluster remains a standby. A standby raises the counter Mode.Epoch with every
// incremental backup that it applies, which would cause too many writes.
func (m *reportedMode) store(ctx context.Context, to *meta.Term) error {
	newest := m.get()
	if newest == m.stored || (newest.Name == pdpb.ModeStandby && m.stored.Name == pdpb.ModeStandby) {
		return nil
	}
	if err := to.WriteMode(ctx, newest); err != nil {
		return err
	}
	m.stored = newest
	return nil
}

// modeName returns the cluster's mode. The driver learns it from routers. Before their first report, the cluster
// counts as a standby if it is known to apply another cluster's backups. Otherwise it counts as read-write.
func (t *term) modeName() string {
	if name := t.mode.get().Name; name != "" {
		return name
	}
	if slices.ContainsFunc(*t.backups.all.Load(), func(b meta.Backup) bool { return b.Standby }) {
		return pdpb.ModeStandby
	}
	return pdpb.ModeReadWrite
}

// addMode puts the cluster's mode into a status response. It adds an issue if the cluster is read-only, or is a standby
// with an unknown lag. The caller must fill in status.Backups first.
func addMode(status *pdpb.ClusterStatusResponse, mode string) {
	status.Mode = mode
	switch {
	case mode == pdpb.ModeReadOnly:
		health.AddIssues(status, []health.Issue{{
			Kind: pdpb.FindingReadOnly, What: "the cluster is read-only",
			Todo: "finish the switch to the standby; if no standby was promoted, `miructl cluster mode read-write` allows writes again",
		}})
	case mode == pdpb.ModeStandby && !slices.ContainsFunc(status.Backups, (*pdpb.BackupStatus).GetStandby):
		health.AddIssues(status, []health.Issue{{Kind: pdpb.NoticeStandby, Notice: true, What: "this cluster is a read-only standby, and its lag is unknown"}})
	}
}
