package watch

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestEachRunningTimerAsksForATokenWithinASecondAndAfterTokenEvery(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var timers tokenTimers
		// A burst fills several shared timers, and the later watches are too far apart to share one.
		for i := range 200 {
			if i >= 150 {
				time.Sleep(30 * time.Millisecond) // of virtual time
			}
			w, began, stopped := &watch{wake: make(chan struct{}, 1)}, time.Now(), i%3 == 0
			if timer := timers.start(w, began); stopped {
				timer.stop()
			}
			go func() {
				select {
				case <-w.wake:
					if after := time.Since(began); stopped || after <= tokenEvery || after > time.Second {
						t.Errorf("watch %d is asked after %v; stopped: %v", i, after, stopped)
					}
				case <-time.After(time.Minute):
					if !stopped {
						t.Errorf("watch %d is never asked", i)
					}
				}
			}()
		}
		time.Sleep(time.Hour) // of virtual time
	})
}
