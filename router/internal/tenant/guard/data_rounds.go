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

// take reports whether the signal was set, and clears it. It does not block.
func (s signal) take() bool {
	select {
	case <-s:
		return true
	default:
		return false
	}
}

// countRounds lets writes request a new measurement of a quota's usage, and wait for it. A background goroutine makes
// these measurements, which are called counts.
type countRounds struct {
	// These signals wake the goroutine that measures the quota's usage:
	//   - "needed" asks for a measurement as soon as possible.
	//   - "soon" says that the writes since the last measurement matter (see [recentWrites]).
	//   - "refused" says that the quota has refused a write.
	//
	// The last two only shorten the pause before the next measurement.
	needed, soon, refused signal

	mu sync.Mutex
	// next is closed when the next measurement ends. A measurement that is already running does not close it. The
	// channel is nil once the measurements have stopped.
	next chan struct{}
	// began is when the running measurement started, or zero if none runs.
	began time.Time
	last  countResult
	// lastBegan is the start time of the most recently completed measurement.
	lastBegan time.Time
}

// countResult describes a finished measurement of a quota's usage.
type countResult struct {
	took    time.Duration
	scanned bool // a scan was needed, because the shards do not track the size of some key range
	err     error
}

// begin records that a measurement starts. The caller must pass the measurement's result to the returned function.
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
		close(ended)
	}
}

// stop wakes the writes that wait for the quota's usage to be measured. It is called when no further measurement will
// run.
func (r *countRounds) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next != nil {
		close(r.next)
		r.next = nil
	}
}

// scans reports whether the last measurement had to scan keys.
func (r *countRounds) scans() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last.scanned
}

// await waits for a fresh measurement, and reports whether it got one. It requests the measurement if needed.
//   - "after": only a measurement that starts later than this time is fresh. Zero means now.
//   - "limit": the deadline for the wait.
//
// While measurements fail or take too long, await does not wait. An unavailable shard thus does not hold up every
// write.
func (r *countRounds) await(w *Wait, after, limit time.Time) bool {
	r.mu.Lock()
	ended := r.next
	recent := !after.IsZero() && r.lastBegan.After(after)
	overdue := !r.began.IsZero() && time.Since(r.began) >= maxCountWait
	hopeless := ended == nil || overdue || r.last.err != nil || (r.last.scanned && r.last.took > maxAwaitedScan)
	if !recent {
		r.needed.raise()
	}
	r.mu.Unlock()
	return recent || (!hopeless && w.receive(ended, limit))
}
