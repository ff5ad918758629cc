package resp

import (
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// replyMode is the state of CLIENT REPLY. In every mode except repliesOn, conn.flush discards the replies.
type replyMode uint8

const (
	repliesOn replyMode = iota
	repliesOff
	skipNext    // the current command is CLIENT REPLY SKIP
	skipCurrent // the current command follows CLIENT REPLY SKIP
)

func runClientReply(c *conn, w *wire.Writer, args [][]byte) {
	c.flush() // Send or discard the pending replies according to the old CLIENT REPLY mode, before it changes.
	switch wire.Lower(args[2]) {
	case "on":
		c.replies = repliesOn
		w.OK()
	case "off":
		c.replies = repliesOff
	case "skip":
		if c.replies != repliesOff {
			c.replies = skipNext
		}
	default:
		w.Fail(commands.ErrSyntax)
	}
}

// advanceReplyMode is called after each command. It makes CLIENT REPLY SKIP drop exactly the next command's
// reply.
func (c *conn) advanceReplyMode() {
	switch c.replies {
	case skipNext:
		c.replies = skipCurrent
	case skipCurrent:
		c.executeBatch()
		c.flush()
		c.replies = repliesOn
	case repliesOn, repliesOff: // these modes last until the client changes the mode
	}
}

// setReplyMode changes the CLIENT REPLY mode, and returns the previous mode. The code that writes push messages uses
// it to turn replies on temporarily, because CLIENT REPLY does not silence pushes.
func (c *conn) setReplyMode(mode replyMode) replyMode {
	previous := c.replies
	if mode != previous {
		c.flush()
		c.replies = mode
	}
	return previous
}
