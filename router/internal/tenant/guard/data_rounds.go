package guard

import (
	"sync"
	"time"
)

// signal is a channel of capacity 1. Raising one that is raised already takes no lock.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// take reports whether it was raised, and lowers it.
func (s signal) take() bool {
	select {
	case <-s:
		return true
	default:
		return false
	}
}

// countRounds connects the writes under one quota with the goroutine that counts for it.
type countRounds struct {
	// needed asks for a count as soon as possible. written and refused only say that there have been
	// such writes.
	needed, written, refused signal

	mu sync.Mutex
	// next is closed when the next count to begin has ended. It is nil while no goroutine counts.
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

// begin precedes a count. The caller passes its result to end.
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

// stop follows the last count.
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

// await reports whether a count that began after a time has ended by the limit, and asks for one if needed. The zero
// time is now. It does not wait while counts fail or take too long, so an unavailable shard does not hold up every write.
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
