package budget

import (
	"context"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/work"
)

// Window limits the total size of the large reads and writes that are in flight. Those that do not fit wait, and
// their tenants take turns by bytes. Small requests bypass the window.
//
// All stores deliberately share one window. With a window per store, fast stores would commit writes faster than the
// slowest store can replicate them. That store would fall behind and need snapshots.
type Window struct {
	bytesPerServer int64

	mu      sync.Mutex
	used    int64
	waiting work.Queue[*windowWaiter]
}

type windowWaiter struct {
	share   int64
	entered chan struct{}
	gone    bool // it has given up, and leaves the queue at its turn
}

// NewWindow returns a Window that allows bytesPerServer bytes in flight per server, on average. Callers pass the
// current number of servers to Enter.
func NewWindow(bytesPerServer int64) *Window {
	return &Window{bytesPerServer: bytesPerServer}
}

// TryEnter counts a large request against the limit on bytes in flight. The limit grows with the given number of
// servers. If the request does not fit, TryEnter returns nil without waiting. If it fits, call the returned function
// when the request has ended. Repeated calls of that function are harmless.
func (w *Window) TryEnter(bytes int64, servers int) (leave func()) {
	share := w.share(bytes, servers)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting.Len() > 0 || w.used+share > w.bytesPerServer {
		return nil
	}
	w.used += share
	return w.hold(share)
}

// Enter waits until a large request fits within the limit on bytes in flight. Call the returned function when the
// request has ended.
//
// Enter gives up and returns nil when only a quarter of the request's time is left. If it waited longer, overload
// would make every request start at the last moment, and time out with an unknown outcome.
func (w *Window) Enter(ctx context.Context, tenant work.Tenant, bytes int64, servers int, deadline time.Time) (leave func()) {
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/4*3)
	defer cancel()
	if ctx.Err() != nil {
		return nil
	}
	waiter := &windowWaiter{share: w.share(bytes, servers), entered: make(chan struct{})}
	w.change(func() { w.waiting.Push(tenant, waiter) })
	select {
	case <-waiter.entered:
		return w.hold(waiter.share)
	case <-ctx.Done():
	}
	w.change(func() {
		select {
		case <-waiter.entered:
			w.used -= waiter.share
		default:
			waiter.gone = true
		}
	})
	return nil
}

// change runs an edit under the lock, and then lets waiting requests enter. None passes the one whose turn it is, which
// might otherwise never find room.
func (w *Window) change(edit func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	edit()
	for {
		next, ok := w.waiting.Peek()
		if !ok || (!next.gone && w.used+next.share > w.bytesPerServer) {
			return
		}
		_, tenant, _ := w.waiting.Pop(nil)
		if next.gone {
			continue
		}
		w.waiting.Charge(tenant, work.Bytes(int(next.share)))
		w.used += next.share
		close(next.entered)
	}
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
	release := sync.OnceFunc(func() { w.change(func() { w.used -= share }) })
	late := time.AfterFunc(maxHold, release)
	return func() {
		late.Stop()
		release()
	}
}
