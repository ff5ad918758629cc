package job

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/accessfile"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

func (r *Restore) appliesSettings() bool {
	if r.Settings != nil {
		return *r.Settings
	}
	return r.isWhole()
}

// isWhole reports whether all keys go into an empty cluster. Any other restore probably targets a cluster in use, which
// keeps its own settings and users by default.
func (r *Restore) isWhole() bool {
	return !r.Options.Merge && !r.NoKeys && !r.Scope.partial()
}

// restoreSettings applies the settings of a backup, as far as the flags and the cluster allow. If the placement
// driver cannot be asked, the restore reports that and continues. With an explicit --settings it fails instead.
func (r *Restore) restoreSettings(ctx context.Context) error {
	text, held := r.attached[backup.SettingsAttachment]
	if !held {
		change := backup.Change{What: "settings", Outcome: backup.Skipped, Note: "the backup holds none"}
		if r.appliesSettings() {
			change.Outcome = backup.NotApplied
		}
		r.reportSetting(change)
		return nil
	}
	var saved backup.Settings
	if err := json.Unmarshal(text, &saved); err != nil {
		return fmt.Errorf("%w: its settings: %w", backup.ErrDamaged, err)
	}
	err := r.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		to, err := r.settingsTarget(ctx, pd)
		if err != nil {
			return err
		}
		for _, change := range saved.Restore(ctx, to) {
			r.reportSetting(change)
		}
		return nil
	})
	if err == nil || (r.appliesSettings() && r.Settings != nil) {
		return err
	}
	r.reportSetting(backup.Change{What: "settings", Outcome: backup.NotApplied, Note: err.Error()})
	return nil
}

// reportSetting adds a difference in the settings to the result. If the restore applies no settings, the outcome
// becomes Skipped.
func (r *Restore) reportSetting(change backup.Change) {
	if !r.appliesSettings() {
		change.Outcome, change.Note = backup.Skipped, cmp.Or(change.Note, "--settings applies it")
	}
	r.report(change)
}

func (r *Restore) settingsTarget(ctx context.Context, pd *pdclient.Client) (to backup.SettingsTarget, err error) {
	if to.Settings, err = readSettings(ctx, r.Cluster, pd); err != nil {
		return to, err
	}
	stores, err := pd.ListStores(ctx)
	if err != nil {
		return to, r.Cluster.Explain(err)
	}
	to.Stores = stores.Stores
	to.Risky = func(name, value string) bool {
		consequence, _ := admin.RiskOf(&pdpb.SetConfigRequest{Name: name, Value: value})
		return consequence != ""
	}
	to.Set = func(ctx context.Context, name, value string) error {
		if !r.appliesSettings() || r.Options.DryRun {
			return nil
		}
		return pd.Placement().SetConfig(ctx, name, value)
	}
	return to, nil
}

// restoreRootEvents restores the root namespace's notify-keyspace-events, unless the cluster already has a value.
// Other namespaces get their values when they are created. The method does nothing if r.Users is set, because
// restoreUsers then restores this setting too.
func (r *Restore) restoreRootEvents(ctx context.Context) {
	text, held := r.attached[backup.NamespacesAttachment]
	if !held || r.Scope.partial() || r.NoKeys || r.Users {
		return
	}
	saved, err := accessfile.Decode(text, func(string) {})
	// Do nothing if the backup has no value. A decoding error can be ignored here, because planNamespaces has already
	// reported it.
	if err != nil || saved.KeyspaceEvents == nil {
		return
	}
	change := backup.Change{What: "keyspace events of the root", Outcome: backup.Applied}
	err = r.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		_, err := r.Cluster.ChangeAccess(ctx, pd, func(p *pdpb.AccessPolicy) error {
			if p.KeyspaceEvents != nil && *p.KeyspaceEvents != *saved.KeyspaceEvents {
				change.Outcome, change.Note = backup.Skipped, "the cluster has its own"
			}
			if p.KeyspaceEvents != nil || r.Options.DryRun {
				return errNoChange
			}
			p.KeyspaceEvents = saved.KeyspaceEvents
			return nil
		})
		return err
	})
	if err != nil && !errors.Is(err, errNoChange) {
		change.Outcome, change.Note = backup.NotApplied, err.Error()
	}
	r.report(change)
}
