// Package nettest connects a test with its servers: over the loopback address in real time, and through memory in
// [waittest.InVirtualTime]. A goroutine that waits for a socket would keep virtual time from advancing. A fixture that
// listens and dials through this package therefore works in both kinds of time. Only tests import it.
package nettest

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// inVirtualTime recognizes the fake clock of testing/synctest, which begins in the year 2000.
func inVirtualTime() bool { return time.Now().Year() < 2020 }

// ports holds the listeners in memory. The tests of a process share it as they share the loopback address.
var ports = struct {
	sync.Mutex
	listeners map[netip.AddrPort]*listener
	last      uint16
}{listeners: map[netip.AddrPort]*listener{}}

// Listen listens on an address such as "127.0.0.1:0".
func Listen(addr string) (net.Listener, error) {
	if !inVirtualTime() {
		return net.Listen("tcp", addr)
	}
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	ports.Lock()
	defer ports.Unlock()
	if at.Port() == 0 {
		at = freePort(at.Addr())
	}
	if ports.listeners[at] != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: syscall.EADDRINUSE}
	}
	l := &listener{addr: at, pending: make(chan net.Conn, backlog), closed: make(chan struct{})}
	ports.listeners[at] = l
	return l, nil
}

// freePort hands out the ports in turn, so that a server can stop and listen on its port again. They lie above those
// of listen.FreePorts, as the kernel's do. The caller holds the lock of ports.
func freePort(host netip.Addr) netip.AddrPort {
	const first = 1 << 15
	for {
		ports.last = max(ports.last+1, first)
		if at := netip.AddrPortFrom(host, ports.last); ports.listeners[at] == nil {
			return at
		}
	}
}

// Dial connects to a listener of [Listen].
func Dial(ctx context.Context, addr string) (net.Conn, error) {
	if !inVirtualTime() {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	to, err := netip.ParseAddrPort(addr)
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}
	ports.Lock()
	defer ports.Unlock()
	if l := ports.listeners[to]; l != nil && len(l.pending) < backlog {
		near, far := connect(freePort(to.Addr()), to)
		l.pending <- far
		return near, nil
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: syscall.ECONNREFUSED}
}

// HTTPClient returns a client that uses [Dial], and leaves no connection open.
func HTTPClient() *http.Client {
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, addr string) (net.Conn, error) { return Dial(ctx, addr) },
	}}
}

// backlog is the number of connections that can wait to be accepted, as in Linux.
const backlog = 4096

type listener struct {
	addr    netip.AddrPort
	pending chan net.Conn
	closed  chan struct{}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.pending:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Close() error {
	ports.Lock()
	defer ports.Unlock()
	if ports.listeners[l.addr] != l {
		return net.ErrClosed
	}
	delete(ports.listeners, l.addr)
	close(l.closed)
	for {
		select {
		case c := <-l.pending:
			_ = c.Close()
		default:
			return nil
		}
	}
}
