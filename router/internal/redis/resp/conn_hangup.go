package resp

import (
	"crypto/tls"
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// hungUp reports whether the client has closed the connection, or its sending side. Unlike
// read-ahead it consumes no input and needs no buffer, so any goroutine may call it.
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

// watchHangUp cancels c.clientCtx when the client hangs up. It begins to watch once stallTime has passed, and ends
// when the returned function is called. The connection must not read meanwhile. Reading in the background would
// notice a hang-up too, but would need a buffer for each of thousands of blocked clients. If interruptRead is called
// meanwhile, watchHangUp calls the given callback.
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
		_ = c.net.SetReadDeadline(time.Now()) // wakes the watcher
		c.mu.Unlock()
		<-stopped
		_ = c.net.SetReadDeadline(time.Time{})
	}
}
