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

// clusterStatus is the one source of issues for cluster health, metrics and alerts.
func (s *Server) clusterStatus(ctx context.Context, t *term) *pdpb.ClusterStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, reviewTimeout)
	defer cancel()
	_ = t.runOnCoordinator(ctx, func(c *coordinator) error {
		c.refresh()
		return nil
	})
	var status *pdpb.ClusterStatusResponse
	t.withView(func(v *cluster.View) {
		now := time.Now()
		status = v.Summary(now)
		health.AddIssues(status, health.Issues(v.Inspect(now)))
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
	health.AddIssues(status, t.findDifferences(principalOf(ctx)))
	addBackups(status, *t.backups.all.Load(), time.Now())
	t.backups.processes.addTo(status, time.Now())
	addMode(status, t.modeName())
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

// refresh brings the cluster snapshot and the issues up to date for a request. It skips the work if the last refresh
// was too recent, so that refreshes take at most a tenth of the coordinator's time.
func (c *coordinator) refresh() {
	if snap := c.placing.snapshot; snap == nil || !snap.Settled {
		// The stores' first reports are still arriving, and a new snapshot would let the request act on incomplete
		// data.
		return
	}
	if now := time.Now(); now.After(c.placing.nextRefresh) {
		c.updateSnapshot(now)
		c.placing.nextRefresh = now.Add(10 * time.Since(now))
	}
}

// updateSnapshot takes a new cluster snapshot and updates the issues. It is called after every change that a user
// asks for, so that the next query shows the effect.
func (c *coordinator) updateSnapshot(now time.Time) {
	if c.placing.snapshot == nil {
		return // the records have not been read yet
	}
	c.withView(func(v *cluster.View) { c.placing.snapshot = v.Snapshot(now) })
	c.updateIssues(now)
}

// updateIssues publishes, for cluster health, the problems that placement cannot repair by itself.
func (c *coordinator) updateIssues(now time.Time) {
	issues := slices.Concat(
		c.pauseIssues(now),
		schedule.Issues(c.input()),
		c.settingIssues(),
		placement.LabelIssues(c.placing.snapshot, c.placing.rules),
		c.drainIssues(),
		c.requestIssues(now),
		c.placing.controller.Notices(c.placing.snapshot),
	)
	c.placementIssues.Store(&issues)
}
