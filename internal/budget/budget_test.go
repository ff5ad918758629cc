package budget

import (
	"math"
	"sync"
	"testing"
)

// A refused response must not count even for a moment: the metric would exceed its
// bound, and a response that fits would be refused.
func TestRefusedBytesAreNeverCounted(t *testing.T) {
	b := &Budget{Max: 10}
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for range 200_000 {
				if b.TryAcquire(11) || !b.TryAcquire(1) || b.Used() > b.Max {
					t.Error("a response above the bound was counted")
					return
				}
				b.Release(1)
			}
		})
	}
	callers.Wait()
}

func TestTheLimitIsExact(t *testing.T) {
	b := &Budget{Max: 10}
	if !b.TryGrow(0, FreeBytes+4) || !b.TryGrow(FreeBytes+4, FreeBytes+10) {
		t.Fatal("a message that fits was refused")
	}
	if b.TryAcquire(1) || b.TryAcquire(math.MaxInt) {
		t.Fatal("a full budget accepted more")
	}
	if b.Release(Cost(FreeBytes + 10)); b.Used() != 0 {
		t.Errorf("%d bytes remain", b.Used())
	}
}

func TestOnlySmallMessagesPassAnOverdrawnBudget(t *testing.T) {
	b := &Budget{Max: 10}
	b.ForceAcquire(11)
	if !b.TryAcquire(Cost(FreeBytes)) || b.TryAcquire(Cost(FreeBytes+1)) || b.Used() != 11 {
		t.Errorf("wrong admission with %d of %d bytes used", b.Used(), b.Max)
	}
}
