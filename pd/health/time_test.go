package health

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAShardThatIsAheadIsAnIssueThatNamesTheReset(t *testing.T) {
	w := formed(t)
	w.wants(len(w.check().findTimeAhead()), 0)
	for aheadS, namesReset := range map[uint64]bool{419: false, 420: true} {
		leader := running(1, 1, 1, 1)
		leader.TimeAheadS = aheadS
		w.report(1, false, leader)
		var found []Issue
		for _, issue := range w.check().findAll() {
			if strings.Contains(issue.What, "the time of 1 shard is") {
				found = append(found, issue)
			}
		}
		if len(found) != 1 || strings.Contains(found[0].Todo, "`miructl cluster reset-time`") != namesReset {
			t.Errorf("%d s ahead: got %v, want one issue, with the command: %v", aheadS, found, namesReset)
		}
	}
}

func TestEachFaultThatEndedTTLsIsReportedForADayWithTheTimeToRestore(t *testing.T) {
	w := formed(t)
	now := w.now
	ago := func(d time.Duration) uint64 { return uint64(now.Add(-d).UnixMilli()) }
	wantTimes := func(want ...uint64) {
		t.Helper()
		leader := running(1, 1, 1, 1)
		leader.EarlyExpiries = []*pdpb.EarlyExpiry{
			{RightMs: ago(9 * time.Hour), NoticedMs: ago(5 * time.Hour)},
			{RightMs: ago(6 * time.Hour), NoticedMs: ago(5 * time.Hour)},
			{RightMs: ago(2 * time.Hour), NoticedMs: ago(time.Hour)},
		}
		w.report(1, false, leader)
		var found []Issue
		for _, issue := range w.check().findAll() {
			if issue.Kind == pdpb.FindingKeysExpiredEarly {
				found = append(found, issue)
			}
		}
		if len(found) != len(want) {
			t.Fatalf("got %v, want %d issues", found, len(want))
		}
		for i, ms := range want {
			if at := time.UnixMilli(int64(ms)).UTC().Format(time.RFC3339Nano); !strings.Contains(found[i].Todo, "--merge --at "+at) {
				t.Errorf("got %v, want the time %s", found[i], at)
			}
		}
	}
	wantTimes(ago(6*time.Hour), ago(2*time.Hour))
	w.pass(cluster.LossShown - 2*time.Hour)
	wantTimes(ago(2 * time.Hour))
	w.pass(2 * time.Hour)
	wantTimes()
}
