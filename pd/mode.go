package pd

import (
	"context"
	"slices"
	"sync"

	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// reportedMode is the newest cluster mode, such as read-only or standby, that routers have seen in the answers of
// shards. The shards own and enforce the mode. The driver needs this copy for cluster health and modeRules, and
// stores it in etcd so that it is known even without routers.
type reportedMode struct {
	mu     sync.Mutex
	newest meta.Mode // guarded by the field mu
	stored meta.Mode // the mode that etcd has; only the coordinator uses this field
}

func (m *reportedMode) load(ctx context.Context, from *meta.Term) (err error) {
	m.stored, err = from.ReadMode(ctx)
	m.newest = m.stored
	return err
}

// apply records the mode that a router has reported, and returns whether the cluster's mode has changed.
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

// store writes the newest mode to etcd if it has changed. It skips the write while the cluster stays a standby. A
// standby raises the mode's epoch with each backup delta that it applies, and each would otherwise cause a write.
func (m *reportedMode) store(ctx context.Context, to *meta.Term) error {
	newest := m.get()
	if newest == m.stored || newest.Name == pdpb.ModeStandby && m.stored.Name == pdpb.ModeStandby {
		return nil
	}
	if err := to.WriteMode(ctx, newest); err != nil {
		return err
	}
	m.stored = newest
	return nil
}

// modeName returns the cluster's mode. Routers of release 0.4 do not report the mode. If no mode was reported, the
// cluster counts as a standby if a backup report says that it is one.
func (t *term) modeName() string {
	if name := t.mode.get().Name; name != "" {
		return name
	}
	if slices.ContainsFunc(*t.backups.all.Load(), func(b meta.Backup) bool { return b.Standby }) {
		return pdpb.ModeStandby
	}
	return pdpb.ModeReadWrite
}

// addMode adds the cluster's mode, and any issue about it, to a status. The backups must have been added already.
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
