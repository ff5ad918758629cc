package guard

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Wait limits how long a write may wait during its quota check. A write waits while the router measures the quota's
// usage, or evicts keys to make room. If the wait is cut short, the write is refused.
//
// Each field is optional. With a nil Wait, only this package's own time limits apply.
type Wait struct {
	// Arrived is when the router received the write. Before the router refuses a write for lack of quota, it measures
	// the quota's usage again. Any measurement that began after Arrived is recent enough, so one measurement serves
	// all writes of a pipeline.
	Arrived  time.Time
	Context  context.Context
	Deadline time.Time
	// Pacer wraps each wait, for example to time it, or to let other scripts use the CPU meanwhile.
	Pacer interface{ Blocked(wait func()) }
	// StopsEviction says that no key is evicted until the write's job has ended (X59). The job must not wait for that.
	StopsEviction bool
}

var (
	// NoWait is for goroutines that must not block. With NoWait, a quota check returns ErrMustWait instead of
	// waiting.
	NoWait = &Wait{}
	// ErrMustWait means that a quota check cannot finish without waiting, which the caller has forbidden with NoWait.
	// The caller must repeat the check on a goroutine that may block. This error must not reach a client.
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
