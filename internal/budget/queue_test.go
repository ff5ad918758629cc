package budget

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// Requests are served at 50 per second. The excess is refused before it is read.
func TestQueuedRequestsFitTheBudget(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const size = 1 << 20
		b, server := &Budget{Max: 32 * size}, make(chan struct{}, 1)
		var served atomic.Int64
		var clients sync.WaitGroup
		for range 1000 {
			clients.Go(func() {
				if !b.AwaitRoom(t.Context(), size) {
					return
				}
				<-time.After(10 * time.Millisecond) // the bytes arrive
				if !b.TryAcquire(size) {
					t.Error("a request was read and did not fit")
					return
				}
				server <- struct{}{}
				<-time.After(20 * time.Millisecond)
				<-server
				b.Release(size)
				served.Add(1)
			})
		}
		clients.Wait()
		if n := served.Load(); n < 250 || n > 250+32 {
			t.Errorf("%d requests were served, want those of %v", n, maxWait)
		}
	})
}

func TestStalledClientsDoNotBlockTheQueue(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		b, began := &Budget{Max: 64 << 20}, time.Now()
		b.ForceAcquire(48 << 20)
		if !b.AwaitRoom(t.Context(), FreeBytes) || time.Since(began) > 0 {
			t.Error("a small request waited")
		}
		for range 3 {
			if !b.AwaitRoom(t.Context(), 1<<20) || time.Since(began) != stallTime {
				t.Errorf("want room after %v, waited %v", stallTime, time.Since(began))
			}
		}
	})
}
