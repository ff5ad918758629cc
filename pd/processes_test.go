package pd

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestOneDelayedReportDoesNotMakeAClockLookSlow(t *testing.T) {
	var reports processReports
	own := &pdpb.DiscoverRequest{Process: &pdpb.ProcessReport{Name: "placement driver"}}
	now := time.Unix(1e9, 0)
	report := func(ahead time.Duration) *pdpb.ProcessStatus {
		now = now.Add(time.Second)
		reports.note(&pdpb.DiscoverRequest{Process: &pdpb.ProcessReport{Name: "store", ClockMs: now.Add(ahead).UnixMilli()}}, now)
		return reports.list(own, now)[1]
	}
	if first := report(0); first.ClockAheadMs != nil {
		t.Errorf("one report gives the offset %d ms, want none", first.GetClockAheadMs())
	}
	if got := report(-time.Second); got.ClockAheadMs == nil || got.GetClockAheadMs() != 0 {
		t.Errorf("after one late report: %v, want the offset 0", got)
	}
	if got := report(-time.Second).GetClockAheadMs(); got != -1000 {
		t.Errorf("after two late reports the offset is %d ms, want -1000", got)
	}
	if left := reports.list(own, now.Add(time.Minute)); len(left) != 1 {
		t.Errorf("a minute later the list is %v, want only the leader", left)
	}
}

func TestAPauseFollowsTheMedianClockIfTheDriversIsWrong(t *testing.T) {
	var reports processReports
	now := time.Now()
	for _, years := range []int{-2, 0, 2} {
		reports.note(&pdpb.DiscoverRequest{Process: &pdpb.ProcessReport{Name: fmt.Sprint(years), ClockMs: now.AddDate(years, 0, 0).UnixMilli()}}, now)
	}
	c := &coordinator{placing: newPlacing()}
	c.placing.config.SchedulerRecord = &pdpb.SchedulerRecord{Paused: map[string]int64{everything: now.Add(time.Hour).UnixMilli()}}
	now = waittest.StepWallClock(t, now, 365*24*time.Hour)
	c.placing.dates.OthersAhead = reports.medianAhead(now)
	for after, want := range map[time.Duration]bool{59 * time.Minute: true, 61 * time.Minute: false} {
		c.placing.survey = &cluster.Survey{At: now.Add(after)}
		if got := c.paused(everything); got != want {
			t.Errorf("%v into a pause of an hour, paused is %v", after, got)
		}
	}
}

func TestTheLeaderHearsOfAFollowerAndOfTheProcessesThatCallIt(t *testing.T) {
	leader, follower, conn := pair(t, Config{InitialStores: 1, Shards: 2})
	admin := open(t, leader.Addr())
	want := []string{"placement driver at " + leader.Addr(), "placement driver at " + follower.Addr(), "store at a"}
	slices.Sort(want)
	waittest.UntilNil(t, "the leader lists the processes", func() error {
		for name, caller := range map[string]client.Caller{"store at a": {Member: "store at a"}, "a tool": {}} {
			req := &pdpb.DiscoverRequest{Process: &pdpb.ProcessReport{Name: name}}
			if _, err := pdpb.NewPDClient(conn).Discover(caller.Outgoing(t.Context()), req); err != nil {
				return err
			}
		}
		status, err := admin.ClusterStatus(t.Context())
		var names []string
		for _, p := range status.GetProcesses() {
			names = append(names, p.Report.Name)
		}
		if !slices.Equal(names, want) {
			return fmt.Errorf("it lists %q: %w", names, err)
		}
		return nil
	})
}
