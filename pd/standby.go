package pd

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// This file shows the progress of a standby cluster, which is a read-only copy of a primary cluster. A separate
// process applies the primary's incremental backups to the standby. It reports its progress to the standby's
// placement driver, reusing the message for backup reports.
//
// The driver does not act on these reports. It is the shards that refuse ordinary writes.

// standbyIssue describes the state of a standby cluster. Even a healthy standby gets a notice, so that the health
// report and the console always show that the cluster is a standby.
func standbyIssue(b meta.Backup, lag time.Duration) health.Issue {
	name, cause := "this cluster is a read-only standby of "+b.Location, ""
	if b.Error != "" {
		cause = " (" + b.Error + ")"
	}
	behind := fmt.Sprintf("%s, %v behind%s", name, lag.Round(time.Second), cause)
	if lag < 0 {
		behind = name + ", and " + datedAhead(lag) + cause
	}
	switch {
	case b.BrokenBy != "":
		return health.Issue{
			Kind: pdpb.FindingStandbyStopped, What: name + ", and has stopped: " + b.BrokenBy,
			Todo: "while the primary serves, do not promote: save what you need with miructl backup create, " +
				"then run miructl standby reload and start miructl standby follow",
		}
	case b.LacksBase && !b.Newest.IsZero() && b.Error != "":
		return health.Issue{
			Kind: pdpb.FindingStandbyLate, What: name + ", and may lack keys" + cause,
			Todo: "remove the cause if it lasts, and keep miructl standby follow running, which reloads what is missing; a promotion does so first",
		}
	case b.LacksBase && !b.Newest.IsZero():
		return health.Issue{
			Kind: pdpb.FindingStandbyLate, What: name + ", and is half loaded: a reload is not complete",
			Todo: "wait while miructl standby follow or reload runs, and otherwise start it again; a promotion first completes the load",
		}
	case b.LacksBase:
		return health.Issue{Kind: pdpb.NoticeStandby, Notice: true, What: name + ", and is loading its first state" + cause}
	case isLate(b, lag):
		return health.Issue{
			Kind: pdpb.FindingStandbyLate, What: behind,
			Todo: "check miructl standby follow here and miructl backup follow at the primary; only if the primary is lost, run miructl standby promote",
		}
	}
	return health.Issue{Kind: pdpb.NoticeStandby, Notice: true, What: behind}
}

type standbyMetrics struct{ lag, state *prometheus.Desc }

func newStandbyMetrics() standbyMetrics {
	return standbyMetrics{
		lag: prometheus.NewDesc("miruvor_pd_standby_lag_seconds",
			"Age of the newest delta that this standby has applied; 0 in any other cluster.", nil, nil),
		state: prometheus.NewDesc("miruvor_pd_standby", "1 for the state of this standby: current, late, seeding or stopped.", []string{"state"}, nil),
	}
}

func (m standbyMetrics) describe(ch chan<- *prometheus.Desc) {
	ch <- m.lag
	ch <- m.state
}

func (m standbyMetrics) collect(ch chan<- prometheus.Metric, all []*pdpb.BackupStatus) {
	lag, states := 0.0, map[string]int{"current": 0, "late": 0, "seeding": 0, "stopped": 0}
	for _, b := range all {
		if b.Standby {
			view := adminview.StandbyOf(b)
			lag, states[view.State] = view.LagSeconds, 1
		}
	}
	ch <- prometheus.MustNewConstMetric(m.lag, prometheus.GaugeValue, lag)
	for state, n := range states {
		ch <- gauge(m.state, n, state)
	}
}
