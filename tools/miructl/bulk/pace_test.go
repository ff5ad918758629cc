package bulk

import (
	"context"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// entries returns how many batches are admitted at once.
func entries(t *testing.T, enter func(context.Context, int64) (func(), error)) (n int) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	for ; ; n++ {
		leave, err := enter(ctx, 1)
		if err != nil {
			return n
		}
		defer leave()
	}
}

func TestSlowBatchesNarrowThePacerToOne(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		p := NewPacer(WidthFor(3))
		for range 10 {
			leave, _ := p.Enter(t.Context(), 1)
			time.Sleep(slowBatch) // in virtual time
			leave()
		}
		if paced, urgent := entries(t, p.Enter), entries(t, p.EnterUrgently); paced != 1 || urgent != 1 {
			t.Errorf("%d batches are in flight, and %d urgent ones", paced, urgent)
		}
	})
}

func TestUrgentBatchesDoNotYieldToClients(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		p := NewPacer(8)
		for range 20 {
			p.probed(true)
		}
		if paced, urgent := entries(t, p.Enter), entries(t, p.EnterUrgently); paced != 1 || urgent != 8 {
			t.Errorf("%d batches are in flight, and %d urgent ones", paced, urgent)
		}
	})
}
