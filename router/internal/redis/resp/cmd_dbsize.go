package resp

import (
	"context"
	"sync"
)

// keyCounter counts keys with one scan at a time. Callers that arrive during a scan wait for the next scan and share
// it, because the running scan may miss their latest writes.
type keyCounter struct {
	walking sync.Mutex // held while a scan runs

	mu   sync.Mutex
	next *countResult // the result of the next scan, which has not started; nil if no caller waits for it
}

// countResult is the result of a scan that counts keys. It is valid once the channel "done" is closed.
type countResult struct {
	done    chan struct{}
	waiters int
	stop    func() // cancels the scan; nil until the scan has begun
	keys    int64
	err     error
}

// count counts keys by calling the given function, which scans them. Concurrent callers share one scan, so only the
// first caller's function runs. The scan is canceled once the contexts of all those callers have ended.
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
	// Detach the scan from this caller's context. Other callers may still need the result after this one has left.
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

// removeWaiter records that a caller no longer waits for the count of keys. If it was the last such caller, the scan
// is canceled.
func (t *keyCounter) removeWaiter(w *countResult) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w.waiters--
	if w.waiters == 0 && w.stop != nil {
		w.stop()
	}
}
