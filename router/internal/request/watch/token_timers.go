package watch

import (
	"sync"
	"sync/atomic"
	"time"
)

// tokenTimers tells watches to send a resume token once tokenWithin has passed.
//
// One change may start the timers of thousands of watches, and the next change stops them all. A Go timer for each
// watch would take a tenth of the watches' CPU time, so watches whose timers start together share one Go timer.
type tokenTimers struct {
	mu     sync.Mutex
	newest *sharedTimer
}

// sharedTimer is one Go timer for all watches that start their token timers within timerSpread of its creation.
type sharedTimer struct {
	began   time.Time
	used    int // how many entries of the array are taken; guarded by tokenTimers.mu
	watches [64]tokenTimer
}

// tokenTimer is the entry of one watch in a sharedTimer.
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
	s.used = len(s.watches) // Mark the timer as full, so that a delayed call of t.start cannot add a watch now.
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
