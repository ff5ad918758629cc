package spread

import (
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestTheWindowNarrowsAfterSlowBatches(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const slow = 2 * slowBatch
		var w *window
		var widths []int
		for _, took := range []time.Duration{0, 0, 0, 0, 0, 0, 0, slow, slow, slow, slow, 0, 0} {
			w = w.next()
			widths = append(widths, cap(w.slots))
			leave := w.enter()
			time.Sleep(took) // virtual time
			leave()
		}
		if want := []int{2, 3, 4, 5, 6, 7, 8, 8, 4, 2, 1, 1, 2}; !slices.Equal(widths, want) {
			t.Errorf("the widths are %v, want %v", widths, want)
		}
	})
}
