package watch

import (
	"sync"
	"sync/atomic"
	"time"
)

// If a watch sends a change without a resume token, it must send a token within the time tokenWithin. tokenTimers
// holds the timers for that.
//
// One change may start the timers of thousands of watches, and the next change stops them all. A Go timer for each
// watch would take a tenth of the watches' CPU time. So timers that start together share one Go timer.
type tokenTimers struct {
	mu     sync.Mutex
	newest *sharedTimer
}

// sharedTimer is one Go timer that tells several watches to send a resume token. It accepts further watches only
// while it is younger than timerSpread.
type sharedTimer struct {
	began   time.Time
	used    int // how many entries of the array are taken; guarded by tokenTimers.mu
	watches [64]tokenTimer
}

// tokenTimer is one watch's pending reminder to send a resume token. Several reminders share a Go timer
// (sharedTimer).
type tokenTimer struct{ watch atomic.Pointer[watch] }

func (t *tokenTimers) start(w *watch, now time.Time) *tokenTimer {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.newest
	if s == nil || s.used == len(s.watches) || now.Sub(s.began) > timerSpread {
		s = &sharedTimer{began: now}
		t.newest = s
		time.AfterFunc(tokenWithin, func() { t.fire(s) })
	}
	timer := &s.watches[s.used]
	s.used++
	timer.watch.Store(w)
	return timer
}

func (t *tokenTimers) fire(s *sharedTimer) {
	t.mu.Lock()
	s.used = len(s.watches) // Mark the timer as full, so that t.start adds no watch to a timer that has already fired.
	t.mu.Unlock()
	for i := range s.watches {
		if w := s.watches[i].watch.Swap(nil); w != nil {
			w.requestToken()
		}
	}
}

// stop cancels the timer for its watch. t may be nil.
func (t *tokenTimer) stop() {
	if t != nil {
		t.watch.Store(nil)
	}
}
