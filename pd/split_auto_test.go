package pd

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAutomaticSplitsNeedAConfirmation(t *testing.T) {
	t.Parallel()
	c := open(t, startOn(t, member.Client(t), Config{}).Addr()).Placement()
	waittest.UntilNil(t, "off needs none", func() error {
		_, err := c.ChangeSetting(t.Context(), &pdpb.SetConfigRequest{Name: "split.auto", Value: "off"})
		return err
	})
	on := &pdpb.SetConfigRequest{Name: "split.auto", Value: "on"}
	if _, err := c.ChangeSetting(slowCall(t), on); !client.Refused(err) || !strings.Contains(err.Error(), "MSETNX") {
		t.Errorf("without a confirmation: %v", err)
	}
	on.Confirmed = true
	if got, err := c.ChangeSetting(slowCall(t), on); err != nil || got.Statement[0] != "split.auto is now on (was off)" {
		t.Errorf("with one: %v, %v", got, err)
	}
}

func TestVoidSplitsAreCountedByReason(t *testing.T) {
	for want, split := range map[string]*metapb.Split{
		"cancelled":  {CancelReason: cancelled},
		"diverged":   {CancelReason: "stores 1 and 2 hold different records at index 7", Diverged: true},
		"copy_lost":  {CancelReason: "store 2 has no copy: its process ended"},
		"store_gone": {CancelReason: "store 3 is gone, and repair comes first"},
		"other":      {CancelReason: "a reason of a newer release"},
	} {
		m := newSplitMetrics()
		split.State = metapb.SplitState_SPLIT_STATE_VOID
		m.count(split, time.Now())
		if n := testutil.ToFloat64(m.void.WithLabelValues(want)); n != 1 {
			t.Errorf("%q was not counted as %s", split.CancelReason, want)
		}
	}
}
