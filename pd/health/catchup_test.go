package health

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestHealthFollowsAReplicaThatCatchesUp(t *testing.T) {
	const mib = 1 << 20
	w := formed(t)
	peer := reserved(1, 3).Peer
	for _, step := range []struct {
		match, sentBytes uint64
		slowsWrites      bool
		want             []string
	}{
		{sentBytes: 100 * mib},
		{sentBytes: 400 * mib, want: []string{"has 400 MiB of a snapshot of about 1000 MiB, with about 20 s left"}},
		{match: 1000, want: []string{"lacks 9,000 entries"}},
		{match: 4000, slowsWrites: true, want: []string{"lacks 6,000 entries, with about 20 s left", "writes are slowed"}},
		{match: 4000, sentBytes: 50 * mib, want: []string{"has 50 MiB", "more than one snapshot"}},
		{match: 10000},
	} {
		r := running(1, 1, 1, 1)
		r.Commit = 10000
		r.Followers = []*pdpb.FollowerProgress{{Peer: peer, Match: step.match, SlowsWrites: step.slowsWrites}}
		r.Sending = []*pdpb.SnapshotProgress{{Peer: peer, Bytes: step.sentBytes, TotalBytes: 1000 * mib}}
		if step.match < r.Commit {
			r.NeedsSnapshot = []uint64{peer}
		}
		w.pass(10 * time.Second)
		w.report(1, false, r)
		w.report(3, false)
		issues := w.check().findCatchUps()
		if len(issues) != len(step.want) {
			t.Fatalf("got %v, want %q", issues, step.want)
		}
		for i, issue := range issues {
			isProblem := !issue.Notice && issue.Todo != ""
			if !strings.Contains(issue.What, step.want[i]) || isProblem != (i > 0) {
				t.Errorf("got %v (a problem: %v), want %q", issue, isProblem, step.want[i])
			}
		}
	}
}
