package daemons

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/tools/internal/pairs"
)

const latency = 2 * time.Millisecond

// network carries streams of bytes as TCP does. During a partition, the bytes are delayed until the partition ends.
type network struct {
	latency time.Duration
	// tap, if set, returns writers that get a copy of each direction of a connection between two machines.
	tap func(caller *machine) (sent, received io.Writer)

	mu        sync.Mutex
	listeners map[string]*listener
}

// packets counts what a machine has sent and received. A packet is one write to a connection, and may hold several messages.
type packets struct {
	sent, sentBytes, received, receivedBytes atomic.Int64
}

// endpoint is one simulated process's access to the simulated network.
type endpoint struct {
	network *network
	life    context.Context
	machine *machine // nil for clients
}

func (n *network) attach(life context.Context, m *machine) *endpoint { return &endpoint{n, life, m} }

func (e *endpoint) reaches(other *endpoint) bool {
	a, b := e.machine, other.machine
	// Goroutines cannot be stopped, so two suspended machines stay connected. Each would otherwise time out the other.
	if a.isSuspended() != b.isSuspended() {
		return false
	}
	return a == nil || b == nil || (!a.isCutOffFrom(b) && !b.isCutOffFrom(a))
}

func (m *machine) isSuspended() bool { return m != nil && m.has(pairs.Suspended) }

func (m *machine) isCutOffFrom(other *machine) bool {
	return m.has(pairs.CutOff) || (m.has(pairs.NoDrivers) && other.etcd != nil)
}

func (e *endpoint) listen(addr string) (net.Listener, error) {
	parsed, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	l := &listener{owner: e, addr: net.TCPAddrFromAddrPort(parsed), accepted: make(chan net.Conn)}
	l.open, l.close = context.WithCancel(e.life)
	e.network.mu.Lock()
	defer e.network.mu.Unlock()
	e.network.listeners[addr] = l
	return l, nil
}

func (e *endpoint) dial(ctx context.Context, addr string) (net.Conn, error) {
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	e.network.mu.Lock()
	l := e.network.listeners[addr]
	e.network.mu.Unlock()
	err := pause(ctx, e.network.latency)
	for err == nil && l != nil && !e.reaches(l.owner) {
		err = pause(ctx, troubleInterval)
	}
	if err != nil {
		return nil, err
	}
	if l == nil || e.life.Err() != nil {
		return nil, refused
	}
	near, far := newConn(e, l.addr), newConn(l.owner, l.addr)
	near.peer, far.peer = far, near
	if e.network.tap != nil && e.machine != nil && l.owner.machine != nil {
		near.tap, far.tap = e.network.tap(e.machine)
	}
	select {
	case l.accepted <- far:
		return near, nil
	case <-l.open.Done():
		return nil, refused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type listener struct {
	owner    *endpoint
	addr     net.Addr
	accepted chan net.Conn
	open     context.Context
	close    context.CancelFunc
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Close() error {
	l.close()
	return nil
}

// conn is one end of a simulated TCP connection. Writes never block. The receive buffer needs no limit, because the
// protocols on top have their own flow control.
type conn struct {
	owner *endpoint
	peer  *conn
	addr  net.Addr
	open  context.Context
	close context.CancelFunc
	wake  chan struct{}
	tap   io.Writer

	mu       sync.Mutex
	received bytes.Buffer
	arrives  time.Time // when the received bytes become readable
	deadline time.Time
}

func newConn(owner *endpoint, addr net.Addr) *conn {
	c := &conn{owner: owner, addr: addr, wake: make(chan struct{}, 1), tap: io.Discard}
	c.open, c.close = context.WithCancel(owner.life)
	return c
}

func (c *conn) Read(p []byte) (int, error) {
	for {
		n, delay, err := c.tryRead(p)
		switch {
		case n > 0 || err != nil || len(p) == 0:
			return n, err
		case delay > 0:
			// Closing must end the read at once. After a failed write, gRPC retries without a pause until its reader
			// has failed too, and virtual time stands meanwhile.
			_ = pause(c.open, delay)
			continue
		}
		select {
		case <-c.wake:
		case <-c.open.Done():
		case <-c.peer.open.Done():
		}
	}
}

func (c *conn) tryRead(p []byte) (n int, delay time.Duration, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch now := time.Now(); {
	case c.open.Err() != nil:
		err = net.ErrClosed
	case !c.deadline.IsZero() && !now.Before(c.deadline):
		err = os.ErrDeadlineExceeded
	case !c.owner.reaches(c.peer.owner):
		delay = troubleInterval
	case now.Before(c.arrives):
		delay = c.arrives.Sub(now)
	case c.received.Len() > 0:
		n, err = c.received.Read(p)
	case c.peer.open.Err() != nil:
		err = io.EOF
	}
	return n, delay, err
}

func (c *conn) Write(p []byte) (int, error) {
	if c.owner.life.Err() != nil || c.open.Err() != nil {
		return 0, net.ErrClosed
	}
	_, _ = c.tap.Write(p)
	to := c.peer
	if m := c.owner.machine; m != nil {
		m.packets.sent.Add(1)
		m.packets.sentBytes.Add(int64(len(p)))
	}
	if m := to.owner.machine; m != nil {
		m.packets.received.Add(1)
		m.packets.receivedBytes.Add(int64(len(p)))
	}
	defer to.signal()
	to.mu.Lock()
	defer to.mu.Unlock()
	if to.received.Len() == 0 {
		to.arrives = time.Now().Add(c.owner.network.latency)
	}
	return to.received.Write(p)
}

func (c *conn) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *conn) Close() error {
	c.close()
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = t
	if !t.IsZero() {
		time.AfterFunc(time.Until(t), c.signal)
	}
	return nil
}

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr              { return c.addr }
func (c *conn) RemoteAddr() net.Addr             { return c.addr }
