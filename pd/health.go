package pd

import (
	"context"
	"slices"
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// clusterStatus returns a summary of the cluster and all its health issues. `miructl cluster health`, the metrics, the
// alerts and the events all get their issues from here.
func (s *Server) clusterStatus(ctx context.Context, t *term) *pdpb.ClusterStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, s.config.reviewTimeout)
	defer cancel()
	_ = t.runOnCoordinator(ctx, func(c *coordinator) error {
		c.refresh()
		return nil
	})
	return s.lastStatus(t, t.seesDifferingKeys(principalOf(ctx)))
}

// lastStatus is like clusterStatus, but does not wait for the coordinator, whose issues may be a second old. If withKeys
// is set, the issues name the keys in which replicas differ.
func (s *Server) lastStatus(t *term, withKeys bool) *pdpb.ClusterStatusResponse {
	var status *pdpb.ClusterStatusResponse
	mode := t.modeName()
	t.withView(func(v *cluster.View) {
		now := time.Now()
		status = v.Summary(now)
		in := v.Inspect(now)
		health.AddIssues(status, health.Issues(in))
		if mode != pdpb.ModeStandby {
			health.AddIssues(status, health.EtcdIssues(in))
		}
	})
	if issues := t.placementIssues.Load(); issues != nil {
		health.AddIssues(status, *issues)
	}
	health.AddIssues(status, append(s.findDrivers(), s.findLowDisk()...))
	health.AddIssues(status, s.findCertificates())
	health.AddIssues(status, s.findIgnoredFlags(t))
	if t.copies.outdated {
		health.AddIssues(status, []health.Issue{outdatedIssue})
	}
	health.AddIssues(status, t.findDifferences(withKeys))
	addBackups(status, *t.backups.all.Load(), time.Now())
	t.backups.processes.addTo(status, time.Now())
	addMode(status, mode)
	status.PdLeader = s.Addr()
	status.Warnings = s.securityWarnings(t.policy.Load())
	status.Authentication = authenticationOf(t.policy.Load())
	status.Processes = s.processes.list(s.ownReport(), time.Now())
	health.AddIssues(status, s.links.issues(status))
	return status
}

// actionRequired counts the issues for which cluster health exits with an error.
func actionRequired(status *pdpb.ClusterStatusResponse) (n int) {
	for _, issue := range status.Details {
		if issue.Todo != "" || issue.Outage {
			n++
		}
	}
	return n
}

// refresh updates the survey and the health issues before the driver answers a query, such as `miructl
// cluster health`. Frequent queries must not hold up the driver's other work. So if a refresh takes 10 ms, for
// example, calls within 100 ms of its start do nothing.
func (c *coordinator) refresh() {
	if survey := c.placing.survey; survey == nil || !survey.Settled {
		// Skip the refresh while a newly elected driver is still waiting for the stores' first reports. The survey
		// would be incomplete, and would mislead the caller.
		return
	}
	if now := time.Now(); now.After(c.placing.nextRefresh) {
		c.updateSurvey(now)
		c.placing.nextRefresh = now.Add(10 * time.Since(now))
	}
}

// updateSurvey takes a new survey and updates the issues. It is called after every change that a user
// asks for, so that the next query shows the effect.
func (c *coordinator) updateSurvey(now time.Time) {
	if c.placing.survey == nil {
		return // There is nothing to update until the coordinator has loaded the cluster's state from etcd.
	}
	c.withView(func(v *cluster.View) { c.placing.survey = v.Survey(now) })
	c.updateIssues(now)
}

// updateIssues publishes, for cluster health, the problems that placement cannot repair by itself.
func (c *coordinator) updateIssues(now time.Time) {
	issues := slices.Concat(
		c.pauseIssues(now),
		schedule.Issues(c.input()),
		c.settingIssues(),
		placement.LabelIssues(c.placing.survey, c.placing.rules),
		c.reviewDrains(now),
		c.requestIssues(now),
		c.placing.controller.Notices(c.placing.survey),
	)
	c.placementIssues.Store(&issues)
}
