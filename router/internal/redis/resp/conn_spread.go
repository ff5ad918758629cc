package resp

import (
	"errors"

	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/write/layout"
)

// errLayoutChanged closes a connection without a reply, as a failover would. Libraries then connect and subscribe again.
var errLayoutChanged = errors.New("the namespace was spread, so its channels and tracked keys have other names")

// awaitSwitch answers the earlier commands, and then waits while the namespace switches its layout (G5).
func (c *conn) awaitSwitch() {
	if c.caller.IsPaused() {
		c.executeBatch()
		c.hold.Release()
		c.flush()
		c.caller.AwaitSwitch(c.clientCtx)
	}
}

// noteQueueKeys records a command with which a job queue may use several keys together (G12).
func (c *conn) noteQueueKeys(cmd *command, args [][]byte) {
	switch {
	case !c.database.Namespace.OneShard():
	case cmd.runsScript:
		c.caller.NoteKeys(layout.Scripts, c.database.Keys(cmd.keysOf(args)))
	case (cmd.Group == "list" || cmd.Group == "sorted-set" || cmd.Group == "stream") && cmd.countKeys(args) > 1:
		c.caller.NoteKeys(layout.QueueCommands, c.database.Keys(cmd.keysOf(args)))
	}
}

func (c *conn) changesLayout(n guard.Namespace) bool {
	return n.ID == c.namespace.ID && n.Spread != c.namespace.Spread
}

// followLayout moves the connection to the new prefix of its namespace, and reports whether it stays open. Queued
// commands have no prefix yet. A WATCH fails, because the versions have changed.
func (c *conn) followLayout(n guard.Namespace) bool {
	c.executeBatch()
	if c.subscribed() || c.tracker != nil {
		c.flush()
		c.err = errLayoutChanged
		return false
	}
	c.tx.watchLost = c.tx.watchLost || len(c.tx.watched) > 0
	c.enter(n)
	return true
}

// checkLayout is followLayout for the goroutine that sends pushes.
func (c *conn) checkLayout() {
	if n, known := c.caller.Namespace(); known && c.changesLayout(n) && (c.subscriber != nil || c.tracker != nil) {
		c.err = errLayoutChanged
	}
}

// followSwitch lets a blocked command wait on under the new prefix. It reports whether the command has left its queues.
func (b *blockedCall) followSwitch() (left bool) {
	c := b.conn
	c.awaitSwitch()
	if n, known := c.caller.Namespace(); known && c.changesLayout(n) && c.followLayout(n) {
		c.server.waits.leave(&b.waiter)
		b.awaited, left = storableKeys(c.database, b.Keys), true
	}
	c.holdNamespace() // mayTry notices if the namespace is gone.
	return left
}
