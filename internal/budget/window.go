package budget

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

// Window bounds the bytes of large transfers in flight. Transfers that do not fit wait in FIFO order. Small calls
// bypass the window.
//
// The transfers to all servers share one window, so the slowest server sets the pace. With a window for each store,
// the faster stores would commit more than the slowest store can follow, and that store would need snapshots.
type Window struct {
	room           *semaphore.Weighted
	bytesPerServer int64
}

// NewWindow returns a window that grows with the number of servers.
func NewWindow(bytesPerServer int64) *Window {
	return &Window{room: semaphore.NewWeighted(bytesPerServer), bytesPerServer: bytesPerServer}
}

// TryEnter reserves a part of the window for a transfer, and returns a function that frees it. That function may be
// called more than once. TryEnter returns nil if the transfer would have to wait.
func (w *Window) TryEnter(bytes int64, servers int) (leave func()) {
	if share := w.share(bytes, servers); w.room.TryAcquire(share) {
		return w.hold(share)
	}
	return nil
}

// Enter is like TryEnter, but waits for up to three quarters of the time until the deadline. Under overload every
// transfer waits that long. The last quarter is for the transfer itself: if it were sent at the last moment, it would
// time out with an unknown outcome.
func (w *Window) Enter(ctx context.Context, bytes int64, servers int, deadline time.Time) (leave func()) {
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/4*3)
	defer cancel()
	if share := w.share(bytes, servers); w.room.Acquire(ctx, share) == nil {
		return w.hold(share)
	}
	return nil
}

// share returns how much of the window a transfer takes. That is at most half of the window, so that one
// transfer can travel while another is applied.
func (w *Window) share(bytes int64, servers int) int64 {
	return min(bytes/int64(max(servers, 1)), w.bytesPerServer/2)
}

func (w *Window) hold(share int64) (leave func()) {
	release := sync.OnceFunc(func() { w.room.Release(share) })
	late := time.AfterFunc(maxHold, release)
	return func() {
		late.Stop()
		release()
	}
}
