package resp

import (
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

const errUnblocked = "UNBLOCKED client unblocked via CLIENT UNBLOCK"

// announce shows the client as blocked until the returned function is called.
func (b *blockedCall) announce() (end func()) {
	c := b.conn
	b.unblock = make(chan string, 1)
	b.ended = make(chan struct{})
	c.blocked.Store(b)
	c.server.waits.blocked.Add(1)
	return func() {
		c.server.waits.blocked.Add(-1)
		c.blocked.Store(nil)
		close(b.ended)
	}
}

// awaitWakeup returns the positions of the keys to try, or nil if the command has ended.
func (b *blockedCall) awaitWakeup() (wakeups []int) {
	c, queues := b.conn, &b.conn.server.waits
	for wakeups == nil {
		stopPushing := c.pushWhileBlocked()
		goesOn := b.await()
		stalled := stopPushing(func() { queues.leave(&b.waiter) })
		if !goesOn || !b.mayTry() {
			return nil
		}
		if stalled {
			queues.join(&b.waiter, b.awaited, b.Queue)
			return b.allKeys()
		}
		wakeups = queues.begin(&b.waiter)
	}
	return wakeups
}

func (b *blockedCall) allKeys() []int {
	positions := make([]int, len(b.Keys))
	for i := range positions {
		positions[i] = i
	}
	return positions
}

// await waits for a wakeup, a new access policy, or an event that ends the command, such as its timeout. It reports
// whether the command goes on.
func (b *blockedCall) await() (goesOn bool) {
	c := b.conn
	select {
	case <-b.waiter.woken:
		return true
	case <-b.policy:
		b.policy = c.server.config.Guard.Changed()
		return true
	case <-b.expired:
		b.output.NullArray()
	case errText := <-b.unblock:
		b.unblocked = true
		if !b.refuse(errText) {
			b.output.NullArray()
		}
	case <-c.clientCtx.Done():
	case <-c.server.stopped:
		// Close the connection without a reply, as Redis does. Libraries then send the command to another router.
		c.quit = true
	}
	return false
}

// mayTry reports whether the client is still there, and still has its rights.
func (b *blockedCall) mayTry() bool {
	c := b.conn
	if c.err != nil || c.hungUp() { // watchHangUp may not have noticed the disconnect yet
		c.onClose()
	}
	if c.clientCtx.Err() != nil {
		return false
	}
	c.awaitIdentity()
	if b.refuse(c.permit(c.database, b.cmd, b.args, c.batchWait())) {
		c.quit = c.mustReconnect()
		return false
	}
	// Check separately whether the user's namespace has changed. While authentication is off, no permission check
	// would notice that.
	if n, known := c.caller.Namespace(); known && n.ID != c.namespace.ID {
		b.refuse(errNamespaceChanged)
		c.quit = true
		return false
	}
	return true
}

// pushWhileBlocked hands the writer to a second goroutine, which sends pushes. The returned function stops that
// goroutine and waits for it. If the client is not reading the pushes, the function calls its argument onStall before
// it waits any longer.
func (c *conn) pushWhileBlocked() (stop func(onStall func()) (stalled bool)) {
	if c.subscriber == nil && c.tracker == nil && c.inbox.Load() == nil {
		return func(func()) bool { return false }
	}
	stopping := make(chan struct{})
	stopped := make(chan struct{})
	c.pushing = true
	go func() {
		defer close(stopped)
		c.pushUntil(stopping)
	}()
	return func(onStall func()) (stalled bool) {
		close(stopping)
		select {
		case <-stopped:
		case <-time.After(stallTime):
			stalled = true
			onStall()
			<-stopped
		}
		c.pushing = false
		return stalled
	}
}

func runClientUnblock(c *conn, w *wire.Writer, args [][]byte) {
	errText := ""
	switch reason := wire.Lower(args[len(args)-1]); {
	case len(args) != 4, reason == "timeout":
	case reason == "error":
		errText = errUnblocked
	default:
		w.Fail("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
		return
	}
	id, ok := wire.ParseInt(args[2])
	if !ok {
		w.Fail(commands.ErrNotInteger)
		return
	}
	other := c.server.find(id)
	unblocked := other != nil && other.unblock(errText)
	if unblocked {
		c.caller.Audit("client|unblock", "id "+itoa(id), nil)
	}
	w.Truth(unblocked)
}

// unblock ends a blocking command. If an attempt of the command is in flight, the method waits for the attempt, and
// returns false if the attempt has completed the command. Any goroutine but the connection's own may call this
// method.
func (c *conn) unblock(errText string) bool {
	b := c.blocked.Load()
	if b == nil {
		return false
	}
	select {
	case b.unblock <- errText:
	default: // another client has asked first
		return false
	}
	<-b.ended
	return b.unblocked
}
