package budget

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

// Window limits the total size of the large reads and writes that are in flight. Those that do not fit wait in FIFO
// order. Small requests bypass the window.
//
// All stores deliberately share one window. With a window per store, fast stores would commit writes faster than the
// slowest store can replicate them. That store would fall behind and need snapshots.
type Window struct {
	room           *semaphore.Weighted
	bytesPerServer int64
}

// NewWindow returns a Window that allows bytesPerServer bytes in flight per server, on average. Callers pass the
// current number of servers to Enter.
func NewWindow(bytesPerServer int64) *Window {
	return &Window{room: semaphore.NewWeighted(bytesPerServer), bytesPerServer: bytesPerServer}
}

// TryEnter counts a large request against the limit on bytes in flight. The limit grows with the given number of
// servers. If the request does not fit, TryEnter returns nil without waiting. If it fits, call the returned function
// when the request has ended. Repeated calls of that function are harmless.
func (w *Window) TryEnter(bytes int64, servers int) (leave func()) {
	if share := w.share(bytes, servers); w.room.TryAcquire(share) {
		return w.hold(share)
	}
	return nil
}

// Enter waits until a large request fits within the limit on bytes in flight. Call the returned function when the
// request has ended.
//
// Enter gives up and returns nil when only a quarter of the request's time is left. If it waited longer, overload
// would make every request start at the last moment, and time out with an unknown outcome.
func (w *Window) Enter(ctx context.Context, bytes int64, servers int, deadline time.Time) (leave func()) {
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/4*3)
	defer cancel()
	if share := w.share(bytes, servers); w.room.Acquire(ctx, share) == nil {
		return w.hold(share)
	}
	return nil
}

// share returns how much of the window a request occupies. The window limits the average bytes in flight per server,
// so the size is divided by the number of servers.
//
// No request occupies more than half of the window. Two requests therefore always fit: one can be sent while a server
// applies the other.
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
