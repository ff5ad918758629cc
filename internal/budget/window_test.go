package budget_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/internal/work"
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
		if w.Enter(t.Context(), work.Tenant{}, 1, 1, began.Add(time.Second)) != nil || time.Since(began) != 750*time.Millisecond {
			t.Errorf("want a refusal after 750ms, waited %v", time.Since(began))
		}
		if w.Enter(t.Context(), work.Tenant{}, 1, 1, began.Add(time.Minute)) == nil || time.Since(began) != 2*time.Second {
			t.Errorf("want room after 2s, waited %v", time.Since(began))
		}
	})
}

func TestTenantsTakeTurnsInAFullWindow(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const greedy, quiet, size = 1, 2, 1 << 20
		w, entered := budget.NewWindow(2*size), make(chan uint32)
		enter := func(namespace uint32) {
			defer w.Enter(t.Context(), work.Tenant{Namespace: namespace}, size, 1, time.Now().Add(time.Minute))()
			entered <- namespace
		}
		for range 20 {
			go enter(greedy)
		}
		synctest.Wait()
		go enter(quiet)
		for ahead := range 21 {
			synctest.Wait()
			if <-entered == quiet && ahead > 3 {
				t.Errorf("%d requests went ahead of the quiet tenant's", ahead)
			}
		}
	})
}
