package store

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestAWorkerStopsYieldingForAWhileAfterASlowYield(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		y := yielder{slow: 50 * time.Millisecond}
		for i, turn := range []struct {
			after, takes time.Duration
			yields       bool
		}{
			{takes: y.slow - 1, yields: true},
			{takes: y.slow, yields: true},
			{after: yieldPause - 1},
			{after: 1, yields: true},
		} {
			yielded := false
			y.gosched = func() {
				yielded = true
				time.Sleep(turn.takes) // the time is virtual
			}
			time.Sleep(turn.after) // the time is virtual
			y.yield()
			if yielded != turn.yields {
				t.Errorf("turn %d: yielded is %v, want %v", i, yielded, turn.yields)
			}
		}
	})
}
