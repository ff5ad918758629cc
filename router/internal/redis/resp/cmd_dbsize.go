package resp

import (
	"context"
	"sync"
)

// keyCounter counts keys with one scan at a time. Callers that arrive during a scan share the
// next one, so a count is never older than its request.
type keyCounter struct {
	walking sync.Mutex // held while a scan runs

	mu   sync.Mutex
	next *countResult // the scan not yet started; nil without waiters
}

// countResult is the result of a scan, valid once done is closed.
type countResult struct {
	done    chan struct{}
	waiters int
	stop    func() // set once it has begun
	keys    int64
	err     error
}

// count returns the number of keys. The first waiter calls walk, which is canceled once the
// contexts of all waiters have ended.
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
