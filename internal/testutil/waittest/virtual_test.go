package waittest

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// A timer that is already due runs on the goroutine that reads it. With synctest.Test in place of
// InVirtualTime, this test crashes the race detector.
func TestGoroutinesCanRunTimersConcurrently(t *testing.T) {
	cores := runtime.GOMAXPROCS(0)
	InVirtualTime(t, func(*testing.T) {
		var readers sync.WaitGroup
		for range 8 {
			readers.Go(func() {
				for range 10_000 {
					<-time.After(0)
				}
			})
		}
		readers.Wait()
	})
	if got := runtime.GOMAXPROCS(0); got != cores {
		t.Errorf("GOMAXPROCS is %d after the test, want %d", got, cores)
	}
}
