package pd

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestALinkBetweenDriversIsAnIssueOnceItKeepsFailing(t *testing.T) {
	var d driverLinks
	links := []link{{name: "pd-2", port: etcd.Port{Addr: "b:7512"}}, {name: "pd-2", port: etcd.Port{Addr: "b:7511"}}, {name: "pd-3", kind: fromDriver}}
	now, refused := time.Now(), errors.New("refused")
	for i, step := range []struct {
		after     time.Duration
		err       error
		undecided bool
		issues    []string
	}{
		{},
		{after: time.Second, err: refused}, // no test is due
		{after: linkTestInterval, err: refused, undecided: true},
		{after: linkFailedAfter, err: refused, issues: []string{"at a:7510 cannot connect to pd-2 at b:7512", "pd-3 runs, but its reports"}},
		{after: time.Second},
		{after: linkTestInterval, err: refused, undecided: true},
	} {
		now = now.Add(step.after)
		d.update(links, 3, now, func(link) error { return step.err })
		report := &pdpb.ProcessReport{Name: driverPrefix + "a:7510", DriverLinks: d.report.Load()}
		issues := d.issues(&pdpb.ClusterStatusResponse{Pds: []string{"a:7510"}, Processes: []*pdpb.ProcessStatus{{Report: report}}})
		if (report.DriverLinks == nil) != step.undecided || len(issues) != len(step.issues) {
			t.Fatalf("step %d: %v, %v", i, report, issues)
		}
		for j, want := range step.issues {
			if !strings.Contains(issues[j].What, want) {
				t.Errorf("step %d: %q lacks %q", i, issues[j].What, want)
			}
		}
	}
}
