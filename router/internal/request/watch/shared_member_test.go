package watch

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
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

func TestFewWatchesRunWhenTheSendBufferIsEmptied(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const watches = 100
		s := &shared{senders: make(chan struct{}, maxSenders), stream: Stream{Budget: &budget.Budget{}}}
		large := &kvpb.WatchResponse{ResumeToken: make([]byte, batchBytes)}
		s.batch.add(&kvpb.WatchMessage{Response: large}, 0)
		var sent atomic.Int64
		start := func(ctx context.Context) {
			for range watches {
				m := &member{stream: s, watch: &watch{ctx: ctx}}
				go func() {
					if m.send(large, 0) == nil {
						sent.Add(1)
					}
				}()
			}
			synctest.Wait()
		}
		leaving, leave := context.WithCancel(t.Context())
		start(leaving)
		start(t.Context())
		leave()
		synctest.Wait()
		for want := int64(maxSenders); want <= watches; want += maxSenders {
			s.batch.take()
			if synctest.Wait(); sent.Load() != want {
				t.Fatalf("%d watches have sent, want %d", sent.Load(), want)
			}
		}
	})
}
