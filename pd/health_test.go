package pd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestTheNextQueryShowsTheEffectOfACommand(t *testing.T) {
	t.Parallel()
	p := startOn(t, member.Client(t), Config{Shards: 2, InitialStores: 3})
	m := startMoving(t, p.Addr(), 3, 2)
	waitRunning(t, m.client, 2)
	ctx, admin := slowCall(t), m.client.Placement()
	shows := func(err error, text string, want bool) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		status, err := m.client.ClusterStatus(ctx)
		if err != nil || strings.Contains(fmt.Sprint(status.Findings), text) != want {
			t.Fatalf("%q shown: want %v, got %q, %v", text, want, status.GetFindings(), err)
		}
	}
	for _, pause := range []bool{true, false, true} {
		shows(admin.SteerScheduler(ctx, &pdpb.SteerSchedulerRequest{Pause: pause}), "halted", pause)
	}
	for _, value := range []string{"5", ""} {
		_, err := admin.ChangeSetting(ctx, &pdpb.SetConfigRequest{Name: "placement.replicas", Value: value})
		shows(err, "placement.replicas is 5", value != "")
	}
	for _, value := range []string{"x", ""} {
		const unread = "no rule reads the label Zone"
		said, err := admin.SteerStore(ctx, &pdpb.SteerStoreRequest{
			Store: 1, Action: pdpb.StoreAction_STORE_ACTION_LABEL, Labels: map[string]string{"Zone": value},
		})
		shows(err, unread, value != "")
		if strings.Contains(fmt.Sprint(said.Statement), unread) != (value != "") {
			t.Errorf("Zone=%s: %q", value, said.Statement)
		}
	}

	_, err := admin.SteerStore(ctx, &pdpb.SteerStoreRequest{Store: 1, Action: pdpb.StoreAction_STORE_ACTION_DRAIN})
	if !strings.Contains(fmt.Sprint(err), "only 2 stores would be left") {
		t.Errorf("a drain of one of three stores: %v", err)
	}
	m.join()
	_, err = admin.SteerStore(ctx, &pdpb.SteerStoreRequest{Store: 4, Action: pdpb.StoreAction_STORE_ACTION_DRAIN})
	shows(err, "store 4 is drained and empty", true)
	_, err = admin.SteerStore(ctx, &pdpb.SteerStoreRequest{Store: 4, Action: pdpb.StoreAction_STORE_ACTION_UNDRAIN})
	shows(err, "store 4 is drained and empty", false)

	waittest.Until(t, "the metrics count the halt, which is the only issue left", func() bool {
		_, page := get(t, "http://"+p.MetricsAddr()+"/metrics")
		return strings.Contains(page, "\nmiruvor_pd_findings 1\n") && strings.Contains(page, "\nmiruvor_pd_findings_action_required 1\n")
	})
}

func TestTransientIssuesRequireNoAction(t *testing.T) {
	status := &pdpb.ClusterStatusResponse{Details: []*pdpb.Finding{{}, {Todo: "act"}, {Outage: true}}}
	if n := actionRequired(status); n != 2 {
		t.Errorf("%d issues require action, want 2", n)
	}
}
