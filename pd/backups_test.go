package pd

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"

	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestHealthSaysHowFarABackupHasGot(t *testing.T) {
	now := time.UnixMilli(1_900_000_000_000)
	ago := func(d time.Duration) uint64 { return uint64(now.Add(-d).UnixMilli()) }
	for name, c := range map[string]struct {
		reports         []*pdpb.BackupStatus
		later           time.Duration
		issues, notices string
	}{
		"current":              {reports: []*pdpb.BackupStatus{{NewestMs: ago(59 * time.Second)}}},
		"silent":               {reports: []*pdpb.BackupStatus{{NewestMs: ago(0)}}, later: 61 * time.Second, issues: "no delta for 1m1s"},
		"from a fast clock":    {reports: []*pdpb.BackupStatus{{NewestMs: ago(-time.Second)}}, later: 61 * time.Second, issues: "no delta for 1m1s"},
		"from a wrong clock":   {reports: []*pdpb.BackupStatus{{NewestMs: ago(-time.Hour)}}, issues: "dated 1h0m0s ahead"},
		"a corrected clock":    {reports: []*pdpb.BackupStatus{{NewestMs: ago(-time.Hour)}, {NewestMs: ago(0)}}},
		"silent, and set back": {reports: []*pdpb.BackupStatus{{NewestMs: ago(0)}}, later: -time.Hour, issues: "may have stopped"},
		"never begun":          {reports: []*pdpb.BackupStatus{{Error: "no\x1b cut"}}, later: time.Hour, issues: "no delta for 1h0m0s (no  cut)"},
		"a spare that fails":   {reports: []*pdpb.BackupStatus{{NewestMs: ago(0)}, {LacksBase: true, Error: "no cut"}}, notices: "will try again: no cut"},
		"a failed first base":  {reports: []*pdpb.BackupStatus{{NewestMs: ago(0), LacksBase: true, Error: "full"}}, issues: "cannot be restored"},
		"a new chain":          {reports: []*pdpb.BackupStatus{{NewestMs: ago(0), BrokenMs: ago(time.Hour), BrokenBy: "a loss"}}, notices: "some times before"},
	} {
		var all []meta.Backup
		for _, r := range c.reports {
			var err error
			r.Location, r.IntervalMs = "s3://b/p", 10_000
			if all, err = withReport(all, r, now); err != nil {
				t.Fatal(err)
			}
		}
		status := &pdpb.ClusterStatusResponse{}
		addBackups(status, all, now.Add(c.later))
		for want, got := range map[*string][]*pdpb.Finding{&c.issues: status.Details, &c.notices: status.Notices} {
			if len(got) != min(1, len(*want)) || (len(got) == 1 && !strings.Contains(got[0].What, *want)) {
				t.Errorf("%s: got %v, want %q", name, got, *want)
			}
		}
	}
}

func TestReportsOfBackupsAreBounded(t *testing.T) {
	var all []meta.Backup
	for i := range maxBackups + 1 {
		var err error
		all, err = withReport(all, &pdpb.BackupStatus{Location: strings.Repeat("d", i+1), IntervalMs: 1}, time.Now())
		if (err != nil) != (i == maxBackups) {
			t.Errorf("backup %d: %v", i+1, err)
		}
	}
	for _, bad := range []*pdpb.BackupStatus{nil, {Location: "d"}, {Location: "d\n", IntervalMs: 1}, {Location: strings.Repeat("d", 2000), IntervalMs: 1}} {
		if _, err := withReport(nil, bad, time.Now()); err == nil {
			t.Errorf("%.80v is accepted", bad)
		}
	}
}

func TestABackupThatNeedsActionForItsBaseCountsAsUnrestorable(t *testing.T) {
	metrics := prometheus.CollectorFunc(func(ch chan<- prometheus.Metric) {
		newBackupMetrics().collect(ch, []*pdpb.BackupStatus{
			{LacksBase: true, Error: "damaged"}, {LacksBase: true}, {Error: "no cut"}, {Standby: true, LacksBase: true, Error: "no route"},
		})
	})
	text, err := testutil.CollectAndFormat(metrics, expfmt.TypeTextPlain, "miruvor_pd_backups_unrestorable")
	if !strings.HasSuffix(string(text), "unrestorable 1\n") {
		t.Errorf("%s, %v", text, err)
	}
}

func TestOnlyBackupProcessesThatStillReportAreListed(t *testing.T) {
	var processes backupProcesses
	now := time.Now()
	for i := range 2 * maxBackupProcesses {
		processes.note(&pdpb.BackupProcess{Location: "d", Name: strings.Repeat("dead", i)}, now.Add(-time.Minute))
	}
	processes.note(&pdpb.BackupProcess{Location: "other", Name: "elsewhere"}, now)
	processes.note(&pdpb.BackupProcess{Location: "d", Name: "writer", WrittenMs: 1}, now)
	processes.note(&pdpb.BackupProcess{Location: "d", Name: "writer", WrittenMs: 2}, now)
	processes.note(&pdpb.BackupProcess{Location: "d", Name: "a\x1bspare"}, now)
	status := &pdpb.ClusterStatusResponse{Backups: []*pdpb.BackupStatus{{Location: "d"}}}
	processes.addTo(status, now)
	got := status.Backups[0].Processes
	if len(got) != 2 || got[0].WrittenMs != 2 || got[1].Name != "a spare" || len(processes.all) > maxBackupProcesses {
		t.Errorf("of %d processes, %v are listed", len(processes.all), got)
	}
}
