package pd

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/miruvor/miruvor/proto/metapb"
)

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
