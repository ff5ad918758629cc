package nettest

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// bufferBytes is how much one end can write before the other reads. Unlike net.Pipe, a socket has such a buffer, and
// clients that pipeline depend on it.
const bufferBytes = 1 << 20

// conn is one end of a connection in memory.
type conn struct {
	peer *conn
	addr netip.AddrPort
	// changed has the lock of both ends, and wakes their readers and writers.
	changed *sync.Cond
	// writing keeps concurrent writes apart. Unlike a mutex, it lets virtual time pass.
	writing chan struct{}

	received      bytes.Buffer
	closed, reset bool
	read, write   deadline
}

type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

func connect(from, to netip.AddrPort) (near, far *conn) {
	changed := sync.NewCond(new(sync.Mutex))
	near = &conn{addr: from, changed: changed, writing: make(chan struct{}, 1)}
	far = &conn{addr: to, changed: changed, writing: make(chan struct{}, 1)}
	near.peer, far.peer = far, near
	return near, far
}

func (c *conn) Read(p []byte) (int, error) {
	defer c.lock()()
	for ; ; c.changed.Wait() {
		switch {
		case c.closed:
			return 0, c.failure("read", net.ErrClosed)
		case c.read.passed():
			return 0, c.failure("read", os.ErrDeadlineExceeded)
		case c.received.Len() > 0 || len(p) == 0:
			n, err := c.received.Read(p)
			if c.received.Len() == 0 && c.received.Cap() > 512<<10 {
				c.received = bytes.Buffer{} // A socket's buffer is not on the heap, which some tests measure.
			}
			return n, err
		case c.peer.closed:
			return 0, io.EOF
		}
	}
}

func (c *conn) Write(p []byte) (written int, _ error) {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	defer c.lock()()
	for ; ; c.changed.Wait() {
		switch {
		case c.closed:
			return written, c.failure("write", net.ErrClosed)
		case c.write.passed():
			return written, c.failure("write", os.ErrDeadlineExceeded)
		case c.reset:
			return written, c.failure("write", syscall.EPIPE)
		case c.peer.closed:
			// A socket learns that its peer has closed only from the answer to a write.
			c.reset = true
			if written == 0 && len(p) <= bufferBytes {
				return len(p), nil
			}
			return written, c.failure("write", syscall.EPIPE)
		}
		n := min(len(p)-written, bufferBytes-c.peer.received.Len())
		c.peer.received.Write(p[written : written+n])
		written += n
		if written == len(p) {
			return written, nil
		}
		if n > 0 {
			c.changed.Broadcast()
		}
	}
}

func (c *conn) Close() error {
	_ = c.SetDeadline(time.Time{}) // stops the timers
	defer c.lock()()
	c.closed = true
	return nil
}

func (c *conn) SetDeadline(at time.Time) error {
	c.set(&c.read, at)
	c.set(&c.write, at)
	return nil
}

func (c *conn) SetReadDeadline(at time.Time) error {
	c.set(&c.read, at)
	return nil
}

func (c *conn) SetWriteDeadline(at time.Time) error {
	c.set(&c.write, at)
	return nil
}

func (c *conn) set(d *deadline, at time.Time) {
	defer c.lock()()
	if d.timer != nil {
		d.timer.Stop()
	}
	*d = deadline{at: at}
	if !at.IsZero() {
		d.timer = time.AfterFunc(time.Until(at), func() { c.lock()() })
	}
}

// lock locks both ends. The function that it returns unlocks them, and wakes all their readers and writers.
func (c *conn) lock() (unlock func()) {
	c.changed.L.Lock()
	return func() {
		c.changed.Broadcast()
		c.changed.L.Unlock()
	}
}

func (c *conn) failure(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.addr) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.addr) }
