package guard

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Wait says how a write may wait for its quota's data to be counted, or for eviction. Each field is optional, and
// with a nil Wait only this package's own time limits apply. If the wait is cut short, the quota refuses the write.
type Wait struct {
	// Arrived is when the router received the write. Any count of the quota's data that began after that time is
	// recent enough to justify a refusal. So one count serves all writes of a pipeline.
	Arrived  time.Time
	Context  context.Context
	Deadline time.Time
	// Pacer is told of each wait, so that a waiting script gives up its turn on the CPU.
	Pacer interface{ Blocked(wait func()) }
}

var (
	// NoWait makes a check return ErrMustWait instead of waiting.
	NoWait = &Wait{}
	// ErrMustWait must not reach a client. It tells the caller to repeat the check on a goroutine that may wait.
	ErrMustWait = kvpb.Detail(kvpb.Reason_REASON_BUSY, "the write must wait for a count of its quota: try again")
)

func (w *Wait) arrived() time.Time {
	if w == nil {
		return time.Time{}
	}
	return w.Arrived
}

// receive waits on a channel, and reports whether it became ready. It gives up at the given limit, at w.Deadline, or
// when w.Context ends.
func (w *Wait) receive(ready <-chan struct{}, limit time.Time) (ok bool) {
	if w == nil {
		w = &Wait{}
	}
	if !w.Deadline.IsZero() && w.Deadline.Before(limit) {
		limit = w.Deadline
	}
	if !time.Now().Before(limit) {
		return false
	}
	var done <-chan struct{}
	if w.Context != nil {
		done = w.Context.Done()
	}
	wait := func() {
		select {
		case <-ready:
			ok = true
		case <-done:
		case <-time.After(time.Until(limit)):
		}
	}
	if w.Pacer == nil {
		wait()
	} else {
		w.Pacer.Blocked(wait)
	}
	return ok
}
