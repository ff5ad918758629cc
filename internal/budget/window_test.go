package budget_test

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestWindowGrowsWithServersAndTakesAnySize(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, c := range []struct{ bytes, servers, want int }{{30, 0, 4}, {30, 3, 12}, {1000, 1, 2}} {
			w, n := budget.NewWindow(120), 0
			for w.TryEnter(int64(c.bytes), c.servers) != nil {
				n++
			}
			if n != c.want {
				t.Errorf("%+v: %d writes entered", c, n)
			}
		}
	})
}

func TestFullWindowRefusesEarlyAndOutlastsLostWrites(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		w, began := budget.NewWindow(2), time.Now()
		defer w.TryEnter(1, 1)() // leaving late frees nothing twice
		defer w.TryEnter(1, 1)()
		if w.Enter(t.Context(), 1, 1, began.Add(time.Second)) != nil || time.Since(began) != 750*time.Millisecond {
			t.Errorf("want a refusal after 750ms, waited %v", time.Since(began))
		}
		if w.Enter(t.Context(), 1, 1, began.Add(time.Minute)) == nil || time.Since(began) != 2*time.Second {
			t.Errorf("want room after 2s, waited %v", time.Since(began))
		}
	})
}
