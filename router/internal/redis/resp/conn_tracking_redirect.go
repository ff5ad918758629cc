package resp

import (
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
)

// inbox holds the invalidations that other connections have redirected to this connection.
type inbox struct {
	ready   chan struct{}
	buffers *budget.Budget

	mu       sync.Mutex
	messages [][]string
	bytes    int  // the size of the queued messages, which counts against the memory limit inbox.buffers
	all      bool // if set, one invalidation of all keys replaces the messages
	closed   bool
}

// redirect queues an invalidation of the keys for the connection with the given ID, and reports whether that
// connection exists. A nil slice invalidates all keys.
func (s *Server) redirect(id int64, keys []string) bool {
	target := s.find(id)
	if target == nil {
		return false
	}
	if target.inbox.Load() == nil && target.inbox.CompareAndSwap(nil, &inbox{ready: make(chan struct{}, 1), buffers: &s.buffers}) {
		target.interruptRead()
	}
	return target.inbox.Load().add(keys)
}

func (b *inbox) add(keys []string) (open bool) {
	size := 0
	for _, key := range keys {
		size += len(key) + inboxKeyBytes
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.closed:
		return false
	case b.all:
	case keys != nil && b.bytes+size <= maxInboxBytes && b.buffers.TryAcquire(size):
		b.messages = append(b.messages, keys)
		b.bytes += size
	default:
		b.buffers.Release(b.bytes)
		b.messages, b.bytes = nil, 0
		b.all = true
	}
	select {
	case b.ready <- struct{}{}:
	default:
	}
	return true
}

// take empties the inbox. The caller must release the returned number of bytes from b.buffers.
func (b *inbox) take() (messages [][]string, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	messages, bytes = b.messages, b.bytes
	if b.all {
		messages = [][]string{nil}
	}
	b.messages, b.bytes = nil, 0
	b.all = false
	return messages, bytes
}

// writeRedirected writes the invalidations that other connections have redirected to this one. An AUTH may have
// changed this connection's user since the redirection was set up. So if the user may not read one of the keys, the
// method invalidates all keys without naming any.
func (c *conn) writeRedirected(b *inbox) {
	messages, bytes := b.take()
	defer b.buffers.Release(bytes)
	for _, keys := range messages {
		if !c.mayReadAll(keys) {
			c.writeInvalidation(nil, true)
			return
		}
		c.writeInvalidation(keys, true)
	}
}

func (c *conn) closeInbox() {
	if c.inbox.CompareAndSwap(nil, &inbox{closed: true}) {
		return
	}
	b := c.inbox.Load()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	b.buffers.Release(b.bytes)
	b.messages, b.bytes = nil, 0
}

// interruptRead makes the connection restart its read of the socket. It is called when CLIENT TRACKING first
// redirects an invalidation to this connection. Without the restart, the invalidation would not be sent, because the
// goroutine that sends pushes is started only when a read begins.
func (c *conn) interruptRead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.interrupted = true
	_ = c.net.SetReadDeadline(time.Now())
}

// resumeRead is called after a read has timed out. It reports whether another goroutine has caused the timeout on
// purpose, with interruptRead. If so, it clears the deadline, so that the caller can read again.
func (c *conn) resumeRead() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.interrupted {
		return false
	}
	c.interrupted = false
	c.readDeadline = readDeadline{}
	_ = c.net.SetReadDeadline(time.Time{})
	return true
}
