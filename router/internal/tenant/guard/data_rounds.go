package guard

import (
	"sync"
	"time"
)

// signal is a flag that a goroutine can wait for, implemented as a channel of capacity 1. Raising a signal that is
// already raised takes no lock.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// take lowers the signal, and reports whether it was raised.
func (s signal) take() bool {
	select {
	case <-s:
		return true
	default:
		return false
	}
}

// countRounds coordinates the writes under one quota with the goroutine that counts the quota's data.
type countRounds struct {
	// needed asks the counting goroutine for a count as soon as possible. The signal written is raised when a write
	// arrives, and the signal refused is raised when a write is refused.
	needed, written, refused signal

	mu sync.Mutex
	// next is closed when the next count ends. A count that is already running does not close it. The channel is nil
	// while no goroutine counts.
	next chan struct{}
	// began is the start of the count under way, or zero.
	began time.Time
	last  countResult
	// lastBegan is the start of the last count that has ended.
	lastBegan time.Time
}

// countResult describes a count that has ended.
type countResult struct {
	took    time.Duration
	scanned bool // some span had no counters
	err     error
}

// begin records the start of a count. The caller must pass the count's result to the returned function.
func (r *countRounds) begin() (end func(countResult)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.needed.take()
	ended := r.next
	r.next, r.began = make(chan struct{}), time.Now()
	return func(result countResult) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.last, r.lastBegan = result, r.began
		r.began = time.Time{}
		if ended != nil {
			close(ended)
		}
	}
}

// stop is called when counting has ended for good. It wakes the writes that wait for a count.
func (r *countRounds) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next != nil {
		close(r.next)
		r.next = nil
	}
}

// scans reports whether the last count needed a scan.
func (r *countRounds) scans() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last.scanned
}

// await waits for a new count of the quota's data, and reports whether such a count has ended. The count must have
// begun later than the argument after, where zero means now. The argument limit is the deadline of the wait.
//
// await requests a count if needed. It does not wait while counts fail or take too long, so that an unavailable shard
// does not hold up every write.
func (r *countRounds) await(w *Wait, after, limit time.Time) bool {
	r.mu.Lock()
	ended := r.next
	recent := !after.IsZero() && r.lastBegan.After(after)
	overdue := !r.began.IsZero() && time.Since(r.began) >= maxCountWait
	hopeless := ended == nil || overdue || r.last.err != nil || r.last.scanned && r.last.took > maxAwaitedScan
	if !recent {
		r.needed.raise()
	}
	r.mu.Unlock()
	return recent || !hopeless && w.receive(ended, limit)
}
