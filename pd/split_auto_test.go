package pd

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAutomaticSplitsAreOnByDefaultAndNeedNoConfirmation(t *testing.T) {
	t.Parallel()
	c := open(t, startOn(t, member.Client(t), Config{}).Addr()).Placement()
	for _, change := range [][2]string{{"off", "on"}, {"on", "off"}} {
		got, err := c.ChangeSetting(slowCall(t), &pdpb.SetConfigRequest{Name: "split.auto", Value: change[0]})
		if err != nil || got.Statement[0] != fmt.Sprintf("split.auto is now %s (was %s)", change[0], change[1]) {
			t.Errorf("got %v, %v", got, err)
		}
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
