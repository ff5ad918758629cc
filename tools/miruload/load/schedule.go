package load

import (
	"context"
	"sync/atomic"
	"time"
)

// window is the time span in which a load is measured.
type window struct{ begin, end time.Time }

func (w window) holds(t time.Time) bool { return !t.Before(w.begin) && t.Before(w.end) }

// schedule decides when each operation should be sent, and which operations are measured.
type schedule interface {
	// next waits until the next operation is due, and returns the operation's scheduled time.
	//   - If "late" is true, do not send the operation. The measurement ended before any goroutine was free for it.
	//   - If "ok" is false, stop. The schedule or ctx has ended.
	next(ctx context.Context, timer *time.Timer) (due time.Time, late, ok bool)
	// The method "counts" reports whether an operation belongs in the latency statistics. Operations of the warm-up
	// do not. The arguments are the operation's scheduled time and the time of its reply.
	counts(due, answered time.Time) bool
	// The method "holds" reports whether a time falls within the measured period, which follows the warm-up. Only
	// replies in that period count towards the throughput.
	holds(time.Time) bool
}

// The type "closed" schedules a closed-loop load, which has no fixed rate.
type closed struct{ window }

func (c closed) next(ctx context.Context, _ *time.Timer) (due time.Time, late, ok bool) {
	now := time.Now()
	return now, false, now.Before(c.end) && ctx.Err() == nil
}

// The method "counts" is true for every operation answered after the warm-up, even once the measurement is over.
// Leaving out those late replies would hide a stall at the end of the measurement.
func (c closed) counts(_, answered time.Time) bool { return !answered.Before(c.begin) }

// The type "open" schedules an open-loop load. Each operation is sent by whichever goroutine is idle.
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
