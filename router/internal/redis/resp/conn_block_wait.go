package resp

import (
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

const errUnblocked = "UNBLOCKED client unblocked via CLIENT UNBLOCK"

// announce marks the client as blocked, for INFO, CLIENT LIST and CLIENT UNBLOCK, until the returned function is
// called.
func (b *blockedCall) announce() (end func()) {
	c := b.conn
	b.unblock = make(chan string, 1)
	b.ended = make(chan struct{})
	c.blocked.Store(b)
	c.updateInfo(func(a *clientInfo) { a.blocked = true })
	c.server.waits.blocked.Add(1)
	return func() {
		c.server.waits.blocked.Add(-1)
		c.updateInfo(func(a *clientInfo) { a.blocked = false })
		c.blocked.Store(nil)
		close(b.ended)
	}
}

// awaitWakeup waits until the blocked command should be retried, and returns the indexes of its keys that may have
// changed. It returns nil if the command has ended, for example by its timeout.
func (b *blockedCall) awaitWakeup() (wakeups []int) {
	c, queues := b.conn, &b.conn.server.waits
	for wakeups == nil {
		stopPushing := c.pushWhileBlocked()
		goesOn := b.await()
		stalled := stopPushing(func() { queues.leave(&b.waiter) })
		moved := goesOn && b.followSwitch()
		if !goesOn || !b.mayTry() {
			return nil
		}
		if stalled || moved {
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

// await waits until the blocked command is woken for a retry or the access policy changes, and then returns true. It
// returns false if the command ends first, for example by its timeout.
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
		if !b.refuse(commands.Plain(errText)) {
			b.output.NullArray()
		}
	case <-c.clientCtx.Done():
	case <-c.server.stopped:
		// Close the connection without a reply, as Redis does. Libraries then send the command to another router.
		c.quit = true
	}
	return false
}

// mayTry reports whether the blocked command may be retried. The client must still be connected, and its user must
// still have permission to run the command.
func (b *blockedCall) mayTry() bool {
	c := b.conn
	// Check right now whether the client has disconnected. The background check, watchHangUp, may not have noticed it
	// yet.
	if c.err != nil || c.hungUp() {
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

// pushWhileBlocked starts a goroutine that sends pushes while the connection waits in a blocking command. The
// goroutine owns c.writer meanwhile.
//
// The returned function "stop" ends the goroutine and waits for it. If the client does not read, this wait can exceed
// stallTime. In that case "stop" calls onStall, goes on waiting, and finally returns true.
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

func runClientUnblock(c *conn, w *wire.Writer, args [][]byte) *guard.Effect {
	errText := ""
	switch reason := wire.Lower(args[len(args)-1]); {
	case len(args) != 4, reason == "timeout":
	case reason == "error":
		errText = errUnblocked
	default:
		w.Fail("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
		return nil
	}
	id, ok := wire.ParseInt(args[2])
	if !ok {
		w.Fail(commands.ErrNotInteger)
		return nil
	}
	other := c.server.find(id)
	unblocked := other != nil && other.unblock(errText)
	w.Truth(unblocked)
	if !unblocked {
		return nil
	}
	return &guard.Effect{Target: "id " + itoa(id)}
}

// unblock ends the connection's blocking command for CLIENT UNBLOCK, and reports whether it has done so. It first
// waits for a retry that is in flight, and returns false if that retry completes the command. The connection's own
// goroutine must not call this method.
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
