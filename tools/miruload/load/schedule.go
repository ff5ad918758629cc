package load

import (
	"context"
	"sync/atomic"
	"time"
)

// window is the time span in which a load is measured.
type window struct{ begin, end time.Time }

func (w window) holds(t time.Time) bool { return !t.Before(w.begin) && t.Before(w.end) }

// schedule says when operations are due.
type schedule interface {
	// next waits until the caller's next operation is due. The second result is true if no caller was free to send
	// the operation before the measured window ended. The third result is false when the schedule or ctx has ended.
	next(ctx context.Context, timer *time.Timer) (due time.Time, late, ok bool)
	// counts reports whether the latency of an operation belongs to the window.
	counts(due, answered time.Time) bool
	// holds reports whether a time is in the measured window. Only responses within the window count as throughput.
	holds(time.Time) bool
}

// closed is a closed loop: the next operation is due immediately.
type closed struct{ window }

func (c closed) next(ctx context.Context, _ *time.Timer) (due time.Time, late, ok bool) {
	now := time.Now()
	return now, false, now.Before(c.end) && ctx.Err() == nil
}

// counts reports whether an operation's latency is recorded. Operations that are still in flight at the end of the
// measured window are recorded too, so that the latencies reveal a stalled store.
func (c closed) counts(_, answered time.Time) bool { return !answered.Before(c.begin) }

// open is the schedule of an open loop: operations are due at a constant rate, and any free caller sends the next
// operation.
type open struct {
	window
	start time.Time
	every float64 // the time between two operations, in nanoseconds
	taken atomic.Int64
}

func newOpen(w window, start time.Time, rate float64) *open {
	return &open{window: w, start: start, every: float64(time.Second) / rate}
}

func (o *open) next(ctx context.Context, timer *time.Timer) (due time.Time, late, ok bool) {
	n := o.taken.Add(1) - 1
	due = o.start.Add(time.Duration(float64(n) * o.every))
	if !due.Before(o.end) || ctx.Err() != nil {
		return due, false, false
	}
	if ahead := time.Until(due); ahead > 0 {
		return due, false, wait(ctx, timer, ahead)
	}
	return due, !time.Now().Before(o.end), true
}

func (o *open) counts(due, _ time.Time) bool { return o.holds(due) }

// wait sleeps for the given duration. It returns false if ctx ended first.
func wait(ctx context.Context, timer *time.Timer, d time.Duration) bool {
	timer.Reset(d)
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
