package pd

import (
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// startNewest starts a cluster of one store at the newest level.
func startNewest(t *testing.T) (client.Placement, *fakeStore) {
	addr := startOn(t, member.Client(t), Config{Shards: 1, InitialStores: 1}).Addr()
	s := newFakeStore(t, []string{addr}, "dir")
	s.run()
	c := open(t, addr)
	waitRunning(t, c, 1)
	return c.Placement(), s
}

func TestTxnSyncOffNeedsAConfirmationAndReachesTheStores(t *testing.T) {
	t.Parallel()
	c, s := startNewest(t)
	off := &pdpb.SetConfigRequest{Name: "txn.sync", Value: "off"}
	if _, err := c.ChangeSetting(slowCall(t), off); !client.Refused(err) || !strings.Contains(err.Error(), "half of a transaction") {
		t.Errorf("without a confirmation: %v", err)
	}
	off.Confirmed = true
	if got, err := c.ChangeSetting(slowCall(t), off); err != nil || got.Statement[0] != "txn.sync is now off (was on)" {
		t.Errorf("with one: %v, %v", got, err)
	}
	waittest.Until(t, "the store is told", s.txnSyncOff.Load)
	if err := c.SetConfig(slowCall(t), "txn.sync", ""); err != nil {
		t.Fatal(err)
	}
	waittest.Until(t, "the store syncs again", func() bool { return !s.txnSyncOff.Load() })
}

func TestAutomaticSplitsAreTheDefault(t *testing.T) {
	t.Parallel()
	c, _ := startNewest(t)
	waittest.Until(t, "split.auto is on", func() bool {
		config, _ := c.GetConfig(t.Context())
		return slices.ContainsFunc(config.GetSettings(), func(s *pdpb.Setting) bool {
			return s.Name == "split.auto" && s.Value == "on" && s.DefaultValue == "on"
		})
	})
	for _, change := range [][2]string{{"off", "off (was on)"}, {"on", "on (was off)"}} {
		got, err := c.ChangeSetting(slowCall(t), &pdpb.SetConfigRequest{Name: "split.auto", Value: change[0]})
		if err != nil || got.Statement[0] != "split.auto is now "+change[1] {
			t.Errorf("%s: %v, %v", change[0], got, err)
		}
	}
}
