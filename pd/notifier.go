package pd

import "sync"

// notifier wakes all listeners. Notifications coalesce, so a listener must check what has
// changed.
type notifier struct {
	mu   sync.Mutex
	next chan struct{}
}

// listen returns a channel that the next notify closes. Call it before reading the state, so
// that no change is missed.
func (b *notifier) listen() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == nil {
		b.next = make(chan struct{})
	}
	return b.next
}

func (b *notifier) notify() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next != nil {
		close(b.next)
		b.next = nil
	}
}
