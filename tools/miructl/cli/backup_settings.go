package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// saveSettings returns the attachment with the cluster's settings.
func (e *env) saveSettings(ctx context.Context) ([]byte, error) {
	var settings backup.Settings
	err := e.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) (err error) {
		settings, err = e.readSettings(ctx, pd)
		return err
	})
	if err != nil {
		return nil, err
	}
	return json.MarshalIndent(settings, "", "  ")
}

func (e *env) readSettings(ctx context.Context, pd *pdclient.Client) (backup.Settings, error) {
	config, err := pd.Placement().GetConfig(ctx)
	if err != nil {
		return backup.Settings{}, e.explain(err)
	}
	cluster, err := pd.ClusterStatus(ctx)
	if err != nil {
		return backup.Settings{}, e.explain(err)
	}
	return backup.SettingsOf(config, cluster), nil
}

// restoreSettings applies the settings of a backup, as far as the flags and the cluster allow.
// Only with --settings does the restore stop if the cluster cannot be asked.
func (r *restoreRun) restoreSettings(ctx context.Context) error {
	text, held := r.attached[backup.SettingsAttachment]
	if !held {
		change := backup.Change{What: "settings", Outcome: backup.Skipped, Note: "the backup holds none"}
		if r.cmd.Flags().Changed("settings") {
			change.Outcome = backup.NotApplied
		}
		r.reportSetting(change)
		return nil
	}
	var saved backup.Settings
	if err := json.Unmarshal(text, &saved); err != nil {
		return fmt.Errorf("%w: its settings: %w", backup.ErrDamaged, err)
	}
	err := r.env.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		to, err := r.settingsTarget(ctx, pd)
		if err != nil {
			return err
		}
		for _, change := range saved.Restore(ctx, to) {
			r.reportSetting(change)
		}
		return nil
	})
	if err == nil || r.settings && r.cmd.Flags().Changed("settings") {
		return err
	}
	r.reportSetting(backup.Change{What: "settings", Outcome: backup.NotApplied, Note: err.Error()})
	return nil
}

// reportSetting calls a difference skipped if the caller has not asked for the settings.
func (r *restoreRun) reportSetting(change backup.Change) {
	if !r.settings {
		change.Outcome, change.Note = backup.Skipped, cmp.Or(change.Note, "--settings applies it")
	}
	r.report(change)
}

func (r *restoreRun) settingsTarget(ctx context.Context, pd *pdclient.Client) (to backup.SettingsTarget, err error) {
	if to.Settings, err = r.env.readSettings(ctx, pd); err != nil {
		return to, err
	}
	stores, err := pd.ListStores(ctx)
	if err != nil {
		return to, r.env.explain(err)
	}
	to.Stores = stores.Stores
	to.Risky = func(name, value string) bool {
		consequence, _ := riskOf(&pdpb.SetConfigRequest{Name: name, Value: value})
		return consequence != ""
	}
	to.Set = func(ctx context.Context, name, value string) error {
		if !r.settings || r.options.DryRun {
			return nil
		}
		return pd.Placement().SetConfig(ctx, name, value)
	}
	return to, nil
}
