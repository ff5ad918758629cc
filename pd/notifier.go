package pd

import "sync"

// notifier wakes all listeners. Notifications coalesce, so a listener must check what has
// changed.
type notifier struct {
	mu   sync.Mutex
	next chan struct{}
}

// listen returns a channel that is closed by the next call of notify. Call listen before reading the state, so that
// no change is missed.
func (n *notifier) listen() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.next == nil {
		n.next = make(chan struct{})
	}
	return n.next
}

func (n *notifier) notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.next != nil {
		close(n.next)
		n.next = nil
	}
}
