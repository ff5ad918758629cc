package resp

import (
	"context"
	"sync"
)

// keyCounter counts keys with one scan at a time. Callers that arrive during a scan share the next scan, so a count
// is never older than its request.
type keyCounter struct {
	walking sync.Mutex // held while a scan runs

	mu   sync.Mutex
	next *countResult // the result of the next scan, which has not started; nil if no caller waits for it
}

// countResult is the result of a scan that counts keys. It is valid once the channel in the field done is closed.
type countResult struct {
	done    chan struct{}
	waiters int
	stop    func() // cancels the scan; nil until the scan has begun
	keys    int64
	err     error
}

// count returns the number of keys. Of the callers that share a scan, the first runs the given function. The scan is
// canceled once the contexts of all those callers have ended.
func (t *keyCounter) count(ctx context.Context, walk func(context.Context) (int64, error)) (int64, error) {
	t.mu.Lock()
	first := t.next == nil
	if first {
		t.next = &countResult{done: make(chan struct{})}
	}
	w := t.next
	w.waiters++
	t.mu.Unlock()
	if !first {
		defer t.removeWaiter(w)
		select {
		case <-w.done:
			return w.keys, w.err
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	defer context.AfterFunc(ctx, func() { t.removeWaiter(w) })()
	t.walking.Lock()
	defer t.walking.Unlock()
	// The scan must outlive the first waiter, who may leave while others still wait.
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	t.mu.Lock()
	t.next = nil
	w.stop = stop
	if w.waiters == 0 {
		stop()
	}
	t.mu.Unlock()
	defer close(w.done)
	w.keys, w.err = walk(ctx)
	return w.keys, w.err
}

// removeWaiter cancels the scan when its last waiter is gone.
func (t *keyCounter) removeWaiter(w *countResult) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w.waiters--
	if w.waiters == 0 && w.stop != nil {
		w.stop()
	}
}
