package budget_test

import (
	"sync"
	"testing"

	"github.com/miruvor/miruvor/internal/budget"
)

// threeBudgets have 800 bytes each, of which 80 are reserved, under a ceiling of 1,000.
func threeBudgets() (ceiling *budget.Ceiling, a, b, c *budget.Budget) {
	ceiling = budget.NewCeiling(1000)
	join := func() *budget.Budget { return (&budget.Budget{Max: 800}).Join(ceiling.Open("", 80, 1)) }
	return ceiling, join(), join(), join()
}

func fillBy(acquire func(int) bool) (n int) {
	for acquire(1) {
		n++
	}
	return n
}

func TestBudgetsShareACeilingAndKeepTheirReserves(t *testing.T) {
	_, a, b, c := threeBudgets()
	if got := [3]int{fillBy(a.TryAcquire), fillBy(b.TryAcquire), fillBy(c.TryAcquire)}; got != [3]int{800, 120, 80} {
		t.Fatalf("the budgets took %v", got)
	}
	if a.Explain() != "" || b.Explain() == "" || b.Limit() != 120 || !b.Scarce() {
		t.Errorf("the remarks are %q and %q, and the second limit is %d", a.Explain(), b.Explain(), b.Limit())
	}
	a.Release(800)
	if fillBy(c.TryAcquire); c.Used() != 800 || !a.TryAcquire(80) || a.TryAcquire(1) {
		t.Errorf("after a release the budgets hold %d and %d", a.Used(), c.Used())
	}
}

func TestTheRoomThatLargeChargesSpareStaysWithTheirBudget(t *testing.T) {
	_, a, b, _ := threeBudgets()
	a.TryAcquireSparing(350)
	fillBy(b.TryAcquire)
	if large, small := fillBy(a.TryAcquireSparing), fillBy(a.TryAcquire); large != 0 || small != 50 {
		t.Errorf("%d large and %d small bytes fit", large, small)
	}
}

func TestAnOwnerLeavesRoomUnderACeiling(t *testing.T) {
	s := (&budget.Shared{Max: 1000}).Join(budget.NewCeiling(800).Open("", 0, 10))
	if ann, bob := takeAll(s, "ann"), takeAll(s, "bob"); ann != 70 || bob != 9 {
		t.Errorf("the owners took %d and %d", ann, bob)
	}
}

func TestForcedChargesCountAgainstTheCeiling(t *testing.T) {
	_, a, b, _ := threeBudgets()
	a.ForceAcquire(700)
	if got := fillBy(b.TryAcquire); got != 220 || a.Overdrawn() {
		t.Errorf("%d bytes fit beside them", got)
	}
	if a.ForceAcquire(1); !a.Overdrawn() {
		t.Error("a charge above the ceiling fits")
	}
}

func TestAFrozenCeilingGrantsOnlyTheReserves(t *testing.T) {
	ceiling, a, _, _ := threeBudgets()
	a.Release(fillBy(a.TryAcquire))
	ceiling.SetFrozen(true)
	frozen := fillBy(a.TryAcquire)
	ceiling.SetFrozen(false)
	if later := fillBy(a.TryAcquire); frozen != 80 || later != 720 {
		t.Errorf("%d bytes fit, and later %d more", frozen, later)
	}
}

func TestConcurrentBudgetsLoseNoRoom(t *testing.T) {
	ceiling, a, b, c := threeBudgets()
	var all sync.WaitGroup
	for _, own := range []*budget.Budget{a, b, c} {
		all.Go(func() {
			for range 100 {
				n := fillBy(own.TryAcquire)
				if n < 80 {
					t.Errorf("a budget got %d bytes, less than its reserve", n)
				}
				own.Release(n)
			}
		})
	}
	all.Wait()
	if free := ceiling.FreeBytes(); free != 760 {
		t.Errorf("%d bytes are free", free)
	}
}

func BenchmarkCharge(b *testing.B) {
	_, joined, _, _ := threeBudgets()
	for name, charged := range map[string]*budget.Budget{"alone": {Max: 800}, "ceiling": joined} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				charged.TryAcquire(500)
				charged.Release(500)
			}
		})
	}
}
