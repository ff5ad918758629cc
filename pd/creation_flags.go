package pd

import (
	"fmt"
	"strconv"

	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Some flags apply only when a cluster is created, and are ignored afterwards. Each driver publishes its values of
// these flags in etcd when it enters the leader election. Cluster health can thus warn if they differ from the
// cluster's settings.

// creationFlags returns the values of the flags that apply only to a new cluster, by flag name. It leaves out flags
// that were not given. It also leaves out --shards and --initial-stores if they have their defaults.
//
// --reads-lease is included even if it was not given. An administrator may remove that flag in the hope of turning
// read leases off. Cluster health must then warn that they are still on.
func (c Config) creationFlags() map[string]string {
	flags := map[string]string{"reads-lease": strconv.FormatBool(c.ReadsLease)}
	if c.Durability != "" {
		flags["durability"] = c.Durability
	}
	if c.RaftLog != "" {
		flags["raft-log"] = c.RaftLog
	}
	if c.WALSync != "" {
		flags["wal-sync"] = c.WALSync
	}
	if c.WALSyncInterval != 0 {
		flags["wal-sync-interval"] = c.WALSyncInterval.String()
	}
	if c.Shards != c.defaultShards() {
		flags["shards"] = strconv.Itoa(c.Shards)
	}
	if c.InitialStores != defaultInitialStores {
		flags["initial-stores"] = strconv.Itoa(c.InitialStores)
	}
	return flags
}

// durability returns the durability that the flags give a new cluster, and an error for each invalid flag.
func (c Config) durability() (d *metapb.Durability, errs []error) {
	mode := metapb.DurabilityMode(c.Durability)
	switch {
	case mode != "":
	case c.RaftLog == "disk":
		mode = metapb.DurabilityDisk
	default:
		mode = metapb.DurabilityDefault
	}
	d, err := mode.Settings()
	if err != nil {
		return pdpb.DefaultDurability(), []error{fmt.Errorf("--durability %q: %w", mode, err)}
	}
	flags := c.creationFlags()
	for _, s := range pdpb.DurabilitySettings() {
		value, given := flags[s.Flag]
		if !given {
			continue
		}
		if err := s.Set(d, value); err != nil {
			errs = append(errs, fmt.Errorf("--%s %q: %w", s.Flag, value, err))
		}
	}
	if c.Durability != "" && d.Mode() != mode {
		errs = append(errs, fmt.Errorf("--durability=%s contradicts --raft-log or --wal-sync, which select the %s mode: give only --durability", mode, d.Mode()))
	}
	return d, errs
}

// Some flags, such as --shards, take effect only when a cluster is created. findIgnoredFlags checks these flags on
// every running driver. It returns an issue for each flag that differs from the cluster's actual setting.
func (s *Server) findIgnoredFlags(t *term) (issues []health.Issue) {
	if e := s.election.Load(); e != nil {
		for _, driver := range e.All {
			issues = append(issues, ignoredFlags(driver, t.cluster.Settings, t.durabilityPlan())...)
		}
	}
	return issues
}

// ignoredFlags returns a health issue for each flag of a driver that contradicts the cluster's actual setting. This
// can happen because some flags apply only when a cluster is created.
//
// The issue is normally just a notice. It requires action if the flag promises protection from power failures, but
// the cluster has none.
func ignoredFlags(driver meta.Candidate, created *pdpb.ClusterSettings, plan *metapb.DurabilityPlan) (issues []health.Issue) {
	target := plan.Target
	ignored := func(flag, actual string) health.Issue {
		return health.Issue{
			Kind: pdpb.FindingFlagIgnored, Notice: true,
			What: fmt.Sprintf("placement driver %s ignores --%s=%s, which applies only to a new cluster; this one has %s",
				plainText(driver.Name), flag, plainText(driver.Flags[flag]), actual),
		}
	}
	if asked, err := metapb.DurabilityMode(driver.Flags["durability"]).Settings(); err == nil && asked.Mode() != target.Mode() {
		issues = append(issues, withRemedy(ignored("durability", fmt.Sprintf("the %s mode", target.Mode())), asked, target))
	}
	for _, s := range pdpb.DurabilitySettings() {
		asked, err := s.With(target, driver.Flags[s.Flag])
		if driver.Flags[s.Flag] == "" || err != nil || s.Value(asked) == s.Value(target) {
			continue
		}
		issues = append(issues, withRemedy(ignored(s.Flag, s.Name+"="+s.Value(target)), asked, target))
	}
	// Report --reads-lease if it differs from the cluster's setting reads.lease. There is one exception: an
	// administrator has turned leases on with `miructl config set`, and the flag still has its default value, false.
	leases := strconv.FormatBool(plan.LeaseStage(created.GetReads().GetLease()).Next().Used())
	wasSet := plan.Leases != metapb.LeaseStage_LEASE_STAGE_UNSPECIFIED
	if flag := driver.Flags["reads-lease"]; flag != leases && (flag == "true" || (flag == "false" && !wasSet)) {
		issues = append(issues, ignored("reads-lease", pdpb.LeaseSetting+"="+leases+", which `miructl config set` changes"))
	}
	for _, fixed := range []struct{ flag, value string }{
		{"shards", fmt.Sprint(created.GetShards())},
		{"initial-stores", fmt.Sprint(created.GetInitialStores())},
	} {
		if value, given := driver.Flags[fixed.flag]; given && value != fixed.value {
			issues = append(issues, ignored(fixed.flag, "--"+fixed.flag+"="+fixed.value))
		}
	}
	return issues
}

// withRemedy makes the notice of an ignored flag require action, if the flag asks for safety that the cluster lacks.
func withRemedy(notice health.Issue, asked, target *metapb.Durability) health.Issue {
	if asked.SurvivesPowerFailure() && !target.SurvivesPowerFailure() {
		notice.Notice = false
		notice.Todo = fmt.Sprintf("run `miructl cluster durability %s`, or remove the flag", asked.Mode())
	}
	return notice
}
