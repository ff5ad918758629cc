package pd

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestHealthShowsTheLagOfAStandby(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	var all []meta.Backup
	for _, c := range []struct {
		report      *pdpb.BackupStatus
		lag         time.Duration
		state, text string
		isNotice    bool
	}{
		{&pdpb.BackupStatus{Location: "/a", LacksBase: true}, 0, "seeding", "loading its first state", true},
		{&pdpb.BackupStatus{Location: "/a", LacksBase: true}, time.Second, "late", "is half loaded", false},
		{&pdpb.BackupStatus{Location: "/a", LacksBase: true, Error: "a reset"}, time.Second, "late", "may lack keys (a reset)", false},
		{&pdpb.BackupStatus{Location: "/a"}, 12 * time.Second, "current", "standby of /a, 12s behind", true},
		{&pdpb.BackupStatus{Location: "/b", Error: "no route"}, time.Hour, "late", "1h0m0s behind (no route)", false},
		{&pdpb.BackupStatus{Location: "/b", BrokenBy: "a recovery"}, time.Second, "stopped", "has stopped: a recovery", false},
	} {
		c.report.Standby, c.report.IntervalMs, c.report.NewestMs = true, 10_000, uint64(now.Add(-c.lag).UnixMilli())
		if c.state == "seeding" {
			c.report.NewestMs = 0
		}
		var err error
		if all, err = withReport(all, c.report, now); err != nil {
			t.Fatal(err)
		}
		status := &pdpb.ClusterStatusResponse{}
		addBackups(status, all, now)
		view := adminview.ClusterOf(status)
		if len(all) != 1 || len(view.Backups) > 0 || view.Standby.State != c.state || view.Standby.LagSeconds != c.lag.Seconds() {
			t.Errorf("%s: %+v of %v", c.state, view.Standby, all)
		}
		if !strings.Contains(status.String(), c.text) || c.isNotice != (len(status.Notices) == 1) {
			t.Errorf("%s: %v", c.state, status)
		}
	}
}
