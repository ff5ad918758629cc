package resp

import (
	"crypto/tls"
	"time"
)

// flush sends the buffered replies. A client that does not read them blocks only itself, until
// WriteTimeout disconnects it.
func (c *conn) flush() {
	if len(c.publishing.calls) > 0 {
		c.completePublishing()
	}
	c.server.stats.failed.Add(c.writer.Failed)
	c.writer.Failed = 0
	if len(c.writer.Buf) > 0 && c.err == nil && c.replies == repliesOn {
		var n int
		n, c.err = c.send(c.writer.Buf)
		c.writer.Broken = c.err != nil
		c.server.stats.bytesOut.Add(int64(n))
	}
	c.yielder.add(c.server, len(c.writer.Buf))
	c.writer.Reset()
}

// send writes a chunk of the replies. If the write blocks, the connection's input is buffered in the background
// meanwhile.
func (c *conn) send(chunk []byte) (int, error) {
	written := c.socket.TryWrite(chunk)
	if written == len(chunk) {
		return written, nil
	}
	if c.ticket.overdue(c.ticket.replyBegan) {
		c.server.config.Log.Warn("disconnecting a Redis client", "client", c.net.RemoteAddr(), "cause", "it reads a long string too slowly while others wait",
			"remedy", "use a faster connection, or read the string in parts with GETRANGE")
		return written, errTooSlow
	}
	timeout := c.server.config.WriteTimeout
	switch _, secure := c.net.(*tls.Conn); {
	case c.pushing, !c.server.dropsSlowClients():
	// The next two cases apply while memory is short. They disconnect the client if the socket's send buffer is full:
	//   - With TLS, TryWrite never writes anything. So try a normal write with a short timeout.
	//   - Without TLS, TryWrite has already found the buffer full.
	case secure:
		timeout = fullSocketTime
	default:
		c.server.config.Log.Warn("disconnecting a Redis client", "client", c.net.RemoteAddr(), "cause", errOverdrawn,
			"remedy", "send fewer writes at once that return large values, or raise --memory")
		return written, errOverdrawn
	}
	_ = c.net.SetWriteDeadline(time.Now().Add(timeout))
	if !c.pushing {
		c.startReadAhead()
		defer c.stopReadAhead()
	}
	n, err := c.net.Write(chunk[written:])
	return written + n, err
}
