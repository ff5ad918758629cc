package load

import (
	"context"
	"sync"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/target"
)

const (
	// grace is how long the operations in flight may go on after an interrupt. Canceling a write does not stop it, so
	// a write that nothing waits for could create its key again after the clean-up.
	grace = 2 * time.Second
	// routerTimeout is how long a router retries a write of Redis or HTTP by default, even if its client has left.
	routerTimeout = 10 * time.Second
)

// withGrace returns a context that ends a while after ctx.
func withGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	calls, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	go func() {
		defer close(done)
		select {
		case <-ctx.Done():
			wait(calls, time.NewTimer(grace), grace)
			cancel()
		case <-calls.Done():
		}
	}()
	return calls, func() {
		cancel()
		<-done
	}
}

// lateWrites tracks until when the writes with an unknown outcome are likely to take effect.
type lateWrites struct {
	mu    sync.Mutex
	until time.Time
}

// note takes the result of a write that was sent with ctx.
func (w *lateWrites) note(ctx context.Context, kv target.KV, err error) {
	if err == nil || kv.Explain(err).Refused {
		return
	}
	deadline, _ := ctx.Deadline()
	until := time.Now().Add(max(routerTimeout, time.Until(deadline)))
	w.mu.Lock()
	defer w.mu.Unlock()
	if until.After(w.until) {
		w.until = until
	}
}

// Settled returns the time at which the servers have given up all writes whose outcome is unknown. It is zero if there
// were none. Call it after Fill and Run have returned.
func (l *Load) Settled() time.Time { return l.shared.late.until }
