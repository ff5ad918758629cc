package pd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// GetConfig lists the cluster's settings, with their current and default values.
func (a *admin) GetConfig(ctx context.Context, _ *pdpb.GetConfigRequest) (*pdpb.GetConfigResponse, error) {
	resp := &pdpb.GetConfigResponse{}
	err := a.do(ctx, func(c *coordinator) error {
		for _, s := range placement.Settings() {
			resp.Settings = append(resp.Settings, &pdpb.Setting{
				Name: s.Name, About: s.About,
				Value:        s.Value(c.placing.rules),
				DefaultValue: s.Value(placement.Rules{}.WithDefaults()),
			})
		}
		resp.Settings = append(resp.Settings, c.durabilitySettings()...)
		resp.Settings = append(resp.Settings, leaseSetting{c}.get())
		return nil
	})
	return resp, err
}

// SetConfig changes one setting of the cluster, for "miructl config set".
func (a *admin) SetConfig(ctx context.Context, req *pdpb.SetConfigRequest) (*pdpb.SetConfigResponse, error) {
	resp := &pdpb.SetConfigResponse{}
	err := a.do(ctx, func(c *coordinator) (err error) {
		if resp.Statement, err = c.setConfig(ctx, req); err != nil {
			return err
		}
		c.events.Changed(pdpb.ChangeOfSetting, fmt.Sprintf("%s is set to %s", req.Name, cmp.Or(req.Value, "its default")), time.Now())
		return nil
	})
	return resp, err
}

func (c *coordinator) setConfig(ctx context.Context, req *pdpb.SetConfigRequest) (statement []string, err error) {
	if s, ok := pdpb.LookupDurabilitySetting(req.Name); ok {
		return c.setDurability(ctx, s, req)
	}
	if req.Name == pdpb.LeaseSetting {
		return leaseSetting{c}.set(ctx, req.Value)
	}
	if err := c.checkConfirmed(req); err != nil {
		return nil, err
	}
	before := c.placing.rules
	err = c.updateConfig(ctx, func(s *pdpb.SchedulerRecord) (err error) {
		s.Settings, err = placement.Change(s.Settings, req.Name, req.Value)
		if err != nil {
			return meta.Refuse("%v", err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	c.log.Info("a setting of placement changed", "name", req.Name, "value", req.Value)
	return c.describeChange(req.Name, before), nil
}

// checkConfirmed refuses a risky change of a setting, unless the request says that the administrator has confirmed
// the warning.
func (c *coordinator) checkConfirmed(req *pdpb.SetConfigRequest) error {
	if req.Name != placement.TxnSyncSetting || req.Value != "off" || req.Confirmed {
		return nil
	}
	return meta.Refuse("%s=%s needs a confirmation. %s", req.Name, req.Value, pdpb.TxnSyncConsequence)
}

// describeChange returns the message for a changed setting. It warns if shards now survive fewer failures.
func (c *coordinator) describeChange(name string, before placement.Rules) []string {
	s, known := placement.Lookup(name)
	if !known {
		return []string{name + " is removed"}
	}
	after := c.placing.rules
	lines := []string{fmt.Sprintf("%s is now %s (was %s)", name, cmp.Or(s.Value(after), "empty"), cmp.Or(s.Value(before), "empty"))}
	if after.Replicas < before.Replicas {
		lines = append(lines, survival(after.Replicas))
	}
	if before.Isolation != "" && after.Isolation != before.Isolation {
		lines = append(lines, "replicas of a shard are no longer required to differ in "+before.Isolation)
	}
	if name == placement.LabelsSetting || name == placement.IsolationSetting {
		for _, issue := range placement.LabelIssues(c.placing.survey, after) {
			lines = append(lines, issue.What)
		}
	}
	return lines
}

// survival returns a sentence for administrators that says how many store failures a shard survives.
func survival(voters int) string {
	replicas := plural.Of(voters, "replica")
	if voters < 3 {
		return "a shard with " + replicas + " is unavailable as soon as one store fails"
	}
	return "a shard with " + replicas + " survives the failure of " + plural.Of((voters-1)/2, "store")
}

// inputWithSetting prepares a preview of what the schedulers would do if a setting were changed. It returns the input
// that they would get.
//
// In the preview even paused schedulers run, because pauses are temporary. Only the scheduler "admin" does not run,
// because its work comes from administrators' requests and not from settings.
func (c *coordinator) inputWithSetting(req *pdpb.SetConfigRequest) (schedule.Input, error) {
	in := c.input()
	in.Paused = func(name string) bool { return name == "admin" }
	// This function prepares a preview of the replica moves that a setting would cause. A durability setting causes
	// none, so only validate its new value.
	if s, ok := pdpb.LookupDurabilitySetting(req.Name); ok {
		_, err := c.planDurability(s, req)
		return in, err
	}
	if req.Name == pdpb.LeaseSetting {
		_, err := leaseSetting{c}.plan(req.Value)
		return in, err
	}
	settings, err := placement.Change(c.placing.config.GetSettings(), req.Name, req.Value)
	if err != nil {
		return in, meta.Refuse("%v", err)
	}
	rules, _ := placement.RulesOf(settings)
	in.Rules = rules
	// Take a survey of the cluster's state as it would be under the proposed settings. The settings affect that
	// state, for example which stores count as lost. So apply them just for the survey, and then restore the real
	// ones.
	c.withView(func(v *cluster.View) {
		c.applyRules(v, settings)
		in.Survey = v.Survey(in.Survey.At)
		c.applyRules(v, c.placing.config.GetSettings())
	})
	return in, nil
}

// updateConfig changes the scheduler config, in etcd and in memory.
func (c *coordinator) updateConfig(ctx context.Context, change func(*pdpb.SchedulerRecord) error) error {
	next := proto.CloneOf(c.placing.config.SchedulerRecord)
	if err := change(next); err != nil {
		return err
	}
	written, err := c.metaTerm.WriteSchedulerConfig(ctx, c.placing.config, next)
	if err != nil {
		c.stale = true // The write may have reached etcd despite the error, so the cached records must be read again.
		return err
	}
	c.applyConfig(written)
	c.updateSurvey(time.Now())
	return nil
}

// applyConfig puts the scheduler config from etcd into effect. The config holds the settings, the paused schedulers,
// and the pending requests of administrators.
func (c *coordinator) applyConfig(s meta.SchedulerConfig) {
	rules, ignored := placement.RulesOf(s.Settings)
	for name, cause := range ignored {
		if c.placing.ignored[name] == nil {
			c.log.Warn("a stored setting is ignored", "name", name, "value", s.Settings[name], "cause", cause)
		}
	}
	c.placing.config = s
	c.placing.rules = rules
	c.placing.ignored = ignored
	c.withView(func(v *cluster.View) { c.applyRules(v, s.Settings) })
}

// applyRules parses the settings, and puts them into effect in v.
func (c *coordinator) applyRules(v *cluster.View, settings map[string]string) {
	rules, ignored := placement.RulesOf(settings)
	isSet := func(name string) bool { return settings[name] != "" && ignored[name] == nil }
	v.SetFailureDomains(rules.Labels)
	timing := c.timing
	if isSet("store.disconnected-after") {
		timing.Disconnected = rules.DisconnectedAfter
	}
	replicas := 0
	if isSet(placement.ReplicasSetting) {
		replicas = rules.Replicas
	}
	v.SetTiming(timing)
	v.SetDownAfter(rules.DownAfter)
	v.SetReplicas(replicas)
	v.SetRaiseAfter(rules.RaiseAfter)
	c.verifier.Interval = rules.VerifyInterval
	v.SetTxnSync(!rules.TxnSyncOff)
	v.SetSplitLimits(cluster.SplitLimits{DiskStop: rules.DiskStop, StoreReplicas: rules.StoreReplicas})
}

// settingIssues reports stored settings that are ignored, are unsafe, or cannot be met.
func (c *coordinator) settingIssues() []health.Issue {
	var issues []health.Issue
	stored, ignored := c.placing.config.GetSettings(), c.placing.ignored
	for _, name := range slices.Sorted(maps.Keys(ignored)) {
		issues = append(issues, health.Issue{
			What: fmt.Sprintf("the setting %s=%s is ignored (%v)", name, stored[name], ignored[name]),
			Todo: fmt.Sprintf("upgrade this placement driver if a newer one stored it, or remove it: `miructl config set %s ''`", name),
		})
	}
	if stored[placement.ReplicasSetting] == "" || ignored[placement.ReplicasSetting] != nil {
		return append(issues, findShrunk(c.placing.survey, int(c.cluster.Settings.GetReplicationFactor()))...)
	}
	n := c.placing.rules.Replicas
	if n%2 == 0 {
		issues = append(issues, health.Issue{
			What: fmt.Sprintf("placement.replicas is %d: %s", n, placement.EvenReplicas(n)),
			Todo: fmt.Sprintf("set an odd number, such as `miructl config set placement.replicas %d`", n+1),
		})
	}
	if hosts := c.placing.survey.Hosts(); hosts < n {
		issues = append(issues, health.Issue{
			What: fmt.Sprintf("placement.replicas is %d, and only %s can hold a replica", n, plural.Of(hosts, "store")),
			Todo: "add a store, or lower it (miructl config set placement.replicas)",
		})
	}
	return issues
}

// findShrunk returns a health issue if too few stores are left to give each shard the configured number of replicas.
// This can happen after a forced recovery has permanently removed dead stores.
func findShrunk(survey *cluster.Survey, replicas int) []health.Issue {
	short := func(sh cluster.ShardInfo) bool { return sh.Leader != 0 && len(sh.Peers) < replicas }
	if survey.Hosts() >= replicas || !slices.ContainsFunc(survey.Shards, short) {
		return nil
	}
	return []health.Issue{{
		What: fmt.Sprintf("shards should have %d replicas, and only %s can hold one", replicas, plural.Of(survey.Hosts(), "store")),
		Todo: "add a store, or lower the number (miructl config set placement.replicas)",
	}}
}

// pauseIssues returns a health issue for each paused scheduler.
func (c *coordinator) pauseIssues(now time.Time) []health.Issue {
	var issues []health.Issue
	pauses := c.placing.config.GetPaused()
	for _, name := range slices.Sorted(maps.Keys(pauses)) {
		if !c.paused(name) {
			continue
		}
		what, remedy := "the scheduler "+name+" is paused", "miructl scheduler resume "+name
		if name == everything {
			what, remedy = "all schedulers are halted", "miructl unhalt"
		}
		if until := pauses[name]; until > 0 {
			what += " for another " + c.placing.dates.Until(until, now).Round(time.Second).String()
		}
		issues = append(issues, health.Issue{What: what, Todo: "resume scheduling with `" + remedy + "`"})
	}
	return issues
}
