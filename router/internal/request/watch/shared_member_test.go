package watch

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

// The turns alternate between the stream's goroutine and one of their own, which may still be parking
// when the next turn runs.
func TestEveryNotificationIsFollowedByATurn(t *testing.T) {
	s := &shared{work: make(chan struct{}, 1)}
	w := &watch{wake: make(chan struct{}, 1)}
	m := &w.member
	m.stream, m.watch = s, w
	var notified, seen atomic.Int64
	var parking sync.WaitGroup
	runScheduled := func() bool {
		s.mu.Lock()
		ready := s.ready
		s.ready = nil
		s.mu.Unlock()
		if len(ready) > 1 {
			t.Fatalf("the member is scheduled %d times", len(ready))
		}
		if len(ready) == 1 {
			m.unpark()
			seen.Store(notified.Load())
		}
		return len(ready) == 1
	}
	notify := func() {
		notified.Add(1)
		m.watch.notify()
	}
	for round := range 2000 {
		parking.Go(m.park)
		runtime.Gosched()
		notify()
		for !runScheduled() {
			runtime.Gosched()
		}
		notify()
		parking.Wait()
		m.park()
		if !runScheduled() || seen.Load() != notified.Load() {
			t.Fatalf("round %d: a notification during a turn is lost", round)
		}
	}
}
