package watch

import (
	"sync"
	"sync/atomic"
	"time"
)

// tokenTimers holds the timers that remind watches to send a resume token. A watch starts its timer when it sends a
// change without a token. It stops the timer when it sends a token.
//
// One change may start or stop the timers of thousands of watches. Separate Go timers would take a tenth of the
// watches' CPU time, so timers that start together share one.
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

// tokenTimer is one watch's pending reminder to send a resume token.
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
