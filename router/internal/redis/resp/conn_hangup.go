package resp

import (
	"crypto/tls"
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// hungUp reports whether the client has closed the connection, or its sending side. It consumes no input and needs no
// buffer, so any goroutine may call it.
func (c *conn) hungUp() bool {
	raw := c.rawConn()
	if raw == nil {
		return false
	}
	closed := false
	err := raw.Control(func(fd uintptr) { closed = peerClosed(fd) })
	return err != nil || closed
}

// rawConn returns the connection's raw socket, below any TLS layer. It returns nil if the connection is not a socket.
func (c *conn) rawConn() syscall.RawConn {
	nc := c.net
	if secure, ok := nc.(*tls.Conn); ok {
		nc = secure.NetConn()
	}
	socket, ok := nc.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil
	}
	return raw
}

func peerClosed(fd uintptr) bool {
	for {
		events, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		if !errors.Is(err, unix.EINTR) {
			return events > 0
		}
	}
}

// watchHangUp watches the socket during a blocking command, and cancels c.clientCtx if the client disconnects. The
// watch starts after stallTime, and lasts until the returned function is called. Meanwhile the connection must not
// read. If another goroutine wakes the connection with c.interruptRead, the given callback is called.
//
// The watch consumes no input. A background read would notice a disconnect too, but would need a buffer for each of
// thousands of blocked clients.
func (c *conn) watchHangUp(interrupted func()) (stop func()) {
	raw := c.rawConn()
	if raw == nil {
		return func() {}
	}
	c.clearReadDeadline()
	stopping := false // guarded by c.mu
	resume := func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		if stopping || c.server.stopping.Load() {
			return false
		}
		c.interrupted = false
		return c.net.SetReadDeadline(time.Time{}) == nil
	}
	stopped := make(chan struct{})
	timer := time.AfterFunc(stallTime, func() {
		defer close(stopped)
		for errors.Is(raw.Read(peerClosed), os.ErrDeadlineExceeded) {
			if !resume() {
				return
			}
			interrupted()
		}
		c.onClose()
	})
	return func() {
		if timer.Stop() {
			return
		}
		c.mu.Lock()
		stopping = true
		_ = c.net.SetReadDeadline(time.Now()) // wakes the goroutine that watches the socket
		c.mu.Unlock()
		<-stopped
		_ = c.net.SetReadDeadline(time.Time{})
	}
}
