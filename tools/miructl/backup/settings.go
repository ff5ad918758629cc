package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A restore applies these settings only if the cluster has enough stores for them.
const (
	replicasSetting  = "placement.replicas"
	isolationSetting = "placement.isolation"
)

// Outcome says what a restore has done with a setting, user, role or quota.
type Outcome string

// These values say what a restore did with an item of the backup, such as a setting or a user:
//   - Applied: the item was restored. In a dry run, a real restore would try it.
//   - NotApplied: the item could not be restored, so the restore is incomplete.
//   - Unknown: the item may or may not be restored. This also makes the restore incomplete.
//   - Skipped: the caller did not ask for the item, or restores never change it.
const (
	Applied    Outcome = "applied"
	NotApplied Outcome = "not applied"
	Unknown    Outcome = "unknown"
	Skipped    Outcome = "skipped"
)

// Change describes one difference between a backup and a cluster, and what the restore has done about it.
type Change struct {
	What    string  `json:"what"`
	Outcome Outcome `json:"outcome"`
	Note    string  `json:"note,omitempty"`
}

// MarshalJSON encodes a Change. It writes the outcome Skipped as NotApplied, and adds "skipped": true. Users' shell
// scripts can thus find everything that a restore has left out by looking for NotApplied.
func (c Change) MarshalJSON() ([]byte, error) {
	type fields Change
	view := struct {
		fields
		Skipped bool `json:"skipped,omitempty"`
	}{fields(c), c.Outcome == Skipped}
	if view.Skipped {
		view.Outcome = NotApplied
	}
	return json.Marshal(view)
}

// Settings holds a cluster's settings, which a backup stores as a JSON document beside the keys.
type Settings struct {
	// Dynamic has the settings of `miructl config` that a restore may change.
	Dynamic []Setting `json:"dynamic"`
	// Fixed has the settings that a restore only compares and never changes: the durability settings, and whether
	// leaders serve reads under a lease.
	Fixed adminview.Settled `json:"fixed"`
}

// Setting is one setting of `miructl config`, with its value and its default. A restore skips a setting that had its
// default value at the time of the backup, so that the defaults of a newer release apply.
type Setting struct {
	Name    string `json:"name"`
	Value   string `json:"value"`
	Default string `json:"default"`
}

// SettingsOf converts two responses of the placement driver into the Settings for a backup.
func SettingsOf(config *pdpb.GetConfigResponse, cluster *pdpb.ClusterStatusResponse) Settings {
	all := Settings{Fixed: adminview.ClusterOf(cluster).Settled}
	for _, s := range config.Settings {
		if isFixed(s.Name) {
			// Skip the settings for durability and lease reads, which are saved in Settings.Fixed. A restore applies
			// only Settings.Dynamic.
			continue
		}
		value := s.Value
		// Save the number of replicas that is in effect. If the setting is unset, that number comes from a flag of
		// the placement driver.
		if s.Name == replicasSetting && cluster.ReplicasWanted > 0 {
			value = fmt.Sprint(cluster.ReplicasWanted)
		}
		all.Dynamic = append(all.Dynamic, Setting{s.Name, value, s.DefaultValue})
	}
	return all
}

func isFixed(setting string) bool {
	_, isDurability := pdpb.LookupDurabilitySetting(setting)
	return isDurability || setting == pdpb.LeaseSetting
}

// SettingsTarget describes the cluster to which the settings of a backup are applied.
type SettingsTarget struct {
	// Settings are the cluster's current settings.
	Settings Settings
	Stores   []*pdpb.StoreStatus
	// Risky reports whether changing the named setting to the given value needs an administrator's confirmation.
	Risky func(name, value string) bool
	Set   func(ctx context.Context, name, value string) error
}

// Restore applies the backup's settings to the target cluster. It changes only settings that still have their default
// value there, and skips values that do not suit the cluster, such as more replicas than stores. It returns all
// differences, including those that it has not applied.
func (s Settings) Restore(ctx context.Context, to SettingsTarget) []Change {
	current := map[string]Setting{}
	for _, setting := range to.Settings.Dynamic {
		current[setting.Name] = setting
	}
	left := slices.DeleteFunc(slices.Clone(s.Dynamic), func(setting Setting) bool {
		own, known := current[setting.Name]
		// A restore must never change the settings for durability or for lease reads. Another release of miructl may
		// have saved them in s.Dynamic, so isFixed filters them out here.
		return isFixed(setting.Name) || setting.Value == setting.Default || (known && setting.Value == own.Value)
	})
	// One setting may become valid only after another has been set. The loop therefore retries the failed settings
	// until a pass applies none.
	var changes []Change
	for {
		var failed []Change
		var again []Setting
		for _, setting := range left {
			if change := to.apply(ctx, setting, current); change.Outcome == NotApplied {
				failed, again = append(failed, change), append(again, setting)
			} else {
				changes = append(changes, change)
			}
		}
		if len(again) == len(left) {
			return slices.Concat(changes, failed, fixedChanges(s.Fixed, to.Settings.Fixed))
		}
		left = again
	}
}

// apply restores one setting to the cluster, and records the new value in the map "current". If the setting does not
// suit this cluster, apply changes nothing, and the result says why.
func (to SettingsTarget) apply(ctx context.Context, s Setting, current map[string]Setting) Change {
	what := fmt.Sprintf("setting %s=%s", s.Name, s.Value)
	if why := to.objection(s, current); why != "" {
		return Change{what, NotApplied, why}
	}
	// Sending an empty value would reset the setting to its default. So send "," instead, which means the empty list.
	// Only lists can have an empty value.
	switch err := to.Set(ctx, s.Name, cmp.Or(s.Value, ",")); {
	case pdclient.Refused(err):
		return Change{what, NotApplied, status.Convert(err).Message()}
	case err != nil:
		return Change{what, Unknown, err.Error()}
	}
	current[s.Name] = s
	return Change{What: what, Outcome: Applied}
}

// objection returns the reason why a setting must not be applied, or "" if it may be.
func (to SettingsTarget) objection(s Setting, current map[string]Setting) string {
	own, known := current[s.Name]
	replicas, _ := strconv.Atoi(current[replicasSetting].Value)
	switch {
	case !known:
		return "the cluster's release has no such setting"
	case own.Value != own.Default:
		return "the cluster has its own value, " + own.Value
	case s.Name != replicasSetting && to.Risky(s.Name, s.Value):
		return fmt.Sprintf("it needs your confirmation: miructl config set %s %s", s.Name, s.Value)
	case s.Name == isolationSetting:
		return to.lacksStores(replicas, s.Value)
	case s.Name != replicasSetting:
		return ""
	}
	wanted, _ := strconv.Atoi(s.Value)
	if wanted < replicas {
		return fmt.Sprintf("the cluster keeps %d replicas, and a restore never lowers that", replicas)
	}
	return to.lacksStores(wanted, current[isolationSetting].Value)
}

// lacksStores returns the reason why the stores cannot hold the given number of replicas of a shard, or "" if they
// can. If a label such as "zone" is given, each replica needs a store with a different value of that label.
func (to SettingsTarget) lacksStores(replicas int, label string) string {
	stores, domains := 0, map[string]bool{}
	for _, s := range to.Stores {
		if state := s.Store.GetState(); state != metapb.StoreState_STORE_STATE_UP && state != metapb.StoreState_STORE_STATE_DISCONNECTED {
			continue
		}
		stores++
		labels := map[string]string{}
		maps.Copy(labels, s.Store.Labels)
		maps.Copy(labels, s.Store.GivenLabels)
		if labels[label] != "" {
			domains[labels[label]] = true
		}
	}
	switch {
	case stores < replicas:
		return fmt.Sprintf("the cluster has %s for %s", plural.Of(stores, "store"), plural.Of(replicas, "replica"))
	case label != "" && len(domains) < replicas:
		return fmt.Sprintf("the stores have %s of the label %s for %s", plural.Of(len(domains), "value"), label, plural.Of(replicas, "replica"))
	}
	return ""
}

// fixedChanges lists the settings for durability and for lease reads that differ between the cluster and the backup.
// A restore does not change these settings, because their right values depend on the cluster's machines rather than
// its data.
func fixedChanges(saved, own adminview.Settled) (changes []Change) {
	compare := func(flag, setting string, saved, own any) {
		if saved != own {
			note := fmt.Sprintf("the cluster has %v; to change that, run miructl config set %s %v", own, setting, saved)
			changes = append(changes, Change{fmt.Sprintf("setting --%s=%v", flag, saved), Skipped, note})
		}
	}
	compare("raft-log", "raft.log", saved.RaftLog, own.RaftLog)
	compare("wal-sync", "wal.sync", saved.WALSync, own.WALSync)
	if saved.WALSync == own.WALSync {
		compare("wal-sync-interval", "wal.sync-interval", fmt.Sprint(saved.WALSyncIntervalMS, "ms"), fmt.Sprint(own.WALSyncIntervalMS, "ms"))
	}
	compare("reads-lease", pdpb.LeaseSetting, saved.ReadsLease, own.ReadsLease)
	return changes
}
