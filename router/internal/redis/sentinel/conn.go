package sentinel

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// conn is the connection of one client. Only its own goroutine reads and writes. To announce a change, other
// goroutines merely wake that goroutine, by setting a read deadline in the past. A slow subscriber therefore delays
// no other subscriber, and needs no queue of events.
type conn struct {
	server *Server
	net    net.Conn
	id     int64
	caller *guard.Caller
	reader *wire.Reader
	writer *wire.Writer

	name               string
	channels, patterns []string
	announced          *view // the routers and masters as this subscriber last heard of them
	quit               bool

	woken, stopping atomic.Bool
	done            chan struct{} // closed when the method serve has returned
}

func newConn(s *Server, nc net.Conn) *conn {
	// Use a memory budget with a limit of zero. Small commands and reply buffers still work, because they are exempt
	// from budgets.
	none := &budget.Budget{}
	c := &conn{
		server: s, net: nc, id: s.lastID.Add(1), caller: s.config.Guard.NewCaller(protocol.Sentinel, nc.RemoteAddr()),
		reader: wire.NewReader(nc, none), done: make(chan struct{}),
	}
	c.reader.Limit = maxCommandBytes
	c.reader.OverLimit = redislimit.Request.Errorf("ERR the command has more than %d bytes, the maximum of the Sentinel port", maxCommandBytes)
	c.writer = &wire.Writer{Proto: 2, Buffers: none, Flush: c.flush}
	c.caller.SetDefaultNamespace(s.config.Self.Namespace)
	load.AttachCaller(nc.LocalAddr(), c.caller)
	return c
}

// accept completes the TLS handshake, if any, and refuses a connection that exceeds Config.MaxClients. It reports
// whether to serve the connection.
func (c *conn) accept() bool {
	if secure, ok := c.net.(*tls.Conn); ok {
		_ = secure.SetDeadline(time.Now().Add(ioTimeout))
		if secure.Handshake() != nil {
			return false
		}
		state := secure.ConnectionState()
		c.caller.Present(&state, "")
	}
	if listen.Surplus(c.net.RemoteAddr()) {
		c.writer.Fail(commands.ErrMaxClients)
		c.flush()
		return false
	}
	return true
}

// claimSlot counts the connection towards the connection limit of the client's namespace. If the limit is reached, it
// writes an error reply and returns false.
func (c *conn) claimSlot() bool {
	claim := c.caller.ClaimConnection
	if c.isGuest() {
		claim = c.caller.ClaimConnectionAsGuest
	}
	refusal := claim(listen.SlotOf(c.net.RemoteAddr()))
	if refusal != nil {
		c.writer.Fail(commands.ErrMaxClients + ": " + refusal.Message)
	}
	return refusal == nil
}

func (c *conn) serve() {
	defer close(c.done)
	for !c.quit {
		stopping := c.stopping.Load()
		c.runBuffered()
		c.announce()
		c.flush()
		if stopping || c.quit || !c.await() {
			return
		}
	}
}

func (c *conn) runBuffered() {
	for !c.quit {
		q, complete, err := c.reader.Next()
		if err != nil {
			c.writer.Refuse(err)
			c.quit = true
		}
		if !complete {
			return
		}
		c.server.served.Add(1)
		c.run(q)
	}
}

// await waits for input or until another goroutine calls c.wake. It returns false if the connection has ended.
func (c *conn) await() bool {
	var deadline time.Time
	if c.reader.Begun() {
		deadline = time.Now().Add(ioTimeout)
	}
	// c.wake interrupts a read by setting a deadline in the past. The next line may overwrite that deadline. So check
	// c.woken afterwards, or the wake-up could be lost.
	_ = c.net.SetReadDeadline(deadline)
	if c.woken.Swap(false) {
		return true
	}
	err := c.reader.Fill()
	timedOut := !deadline.IsZero() && time.Now().After(deadline)
	return err == nil || (errors.Is(err, os.ErrDeadlineExceeded) && !timedOut)
}

// wake interrupts the connection's wait for input. Any goroutine may call it.
func (c *conn) wake() {
	c.woken.Store(true)
	_ = c.net.SetReadDeadline(time.Unix(1, 0))
}

func (c *conn) flush() {
	defer c.writer.Reset()
	c.server.failed.Add(c.writer.Failed)
	c.writer.Failed = 0
	if len(c.writer.Buf) == 0 {
		return
	}
	_ = c.net.SetWriteDeadline(time.Now().Add(ioTimeout))
	if _, err := c.net.Write(c.writer.Buf); err != nil {
		c.quit = true
		// Close the connection now, so that further writes for a long reply fail at once instead of each waiting for
		// a timeout.
		_ = c.net.Close()
	}
}
