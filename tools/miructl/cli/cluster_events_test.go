package cli_test

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func (f *fakePlacement) ListEvents(context.Context, *pdpb.ListEventsRequest) (*pdpb.ListEventsResponse, error) {
	ago := func(hours int) int64 { return time.Now().Add(-time.Duration(hours) * time.Hour).UnixMilli() }
	return &pdpb.ListEventsResponse{Events: []*pdpb.Event{
		{Type: pdpb.EventIssue, What: "shard 1 has no leader", BeganMs: ago(50), Count: 1, Outage: true},
		{Type: pdpb.EventIssue, What: "store 2 is disconnected", BeganMs: ago(40), EndedMs: ago(1), Count: 7},
		{
			Type: pdpb.EventOperation, Kind: "balance", What: "shard 7: leader to store 2", BeganMs: ago(31), EndedMs: ago(30), EndEstimated: true,
			Count: 90, Failed: 2, Failure: "timed out",
		},
	}}, f.fails
}

func TestClusterEventsListsThePast(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		pd := twoShards().start(t)
		got := pd.run("cluster", "events")
		for _, want := range []string{
			"ongoing", "outage", "store 2 is disconnected; 7 times", "  ~",
			"the last of 90 operations by balance, of which 2 did not complete (timed out)",
		} {
			if got.code != 0 || !strings.Contains(got.out, want) {
				t.Errorf("no %q in\n%s%s", want, got.out, got.err)
			}
		}
		var recent adminview.Events
		got = pd.run("cluster", "events", "--since", "1d", "-o", "json")
		if err := json.Unmarshal([]byte(got.out), &recent); err != nil || len(recent.Events) != 2 {
			t.Errorf("the last day: %v: %s%s", err, got.out, got.err)
		}
	})
}
