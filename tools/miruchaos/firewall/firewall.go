package firewall

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// Action is what happens to the connections of a blocked process.
type Action string

const (
	// Reset ends each connection at once.
	Reset Action = "reset"
	// Drop keeps connections open and discards their bytes in both directions.
	Drop Action = "drop"
)

// Firewall is a TCP proxy in front of one server. It can block the connections of chosen processes.
type Firewall struct {
	listener net.Listener
	server   string
	running  sync.WaitGroup

	// mu guards the fields below. It stays locked while the firewall looks up which process opened a connection, so
	// that a concurrent call of Block cannot miss that connection.
	mu      sync.Mutex
	conns   map[*conn]struct{}
	action  Action
	blocked []int // the IDs of the processes whose connections are blocked
	closed  bool
}

type conn struct {
	client  *net.TCPConn
	dropped atomic.Bool
}

// Listen listens on the first address, and forwards each connection to the server's address until Close is called.
func Listen(ctx context.Context, addr, server string) (*Firewall, error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp4", addr)
	if err != nil {
		return nil, err
	}
	f := &Firewall{listener: listener, server: server, conns: map[*conn]struct{}{}}
	f.running.Go(f.accept)
	return f, nil
}

// Addr is the address that clients connect to.
func (f *Firewall) Addr() string { return f.listener.Addr().String() }

// Block cuts the given processes off from the server until Unblock is called. It affects both their open connections
// and new ones. The action says whether to reset the connections, or to drop their bytes silently.
func (f *Firewall) Block(action Action, pids ...int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.action, f.blocked = action, pids
	for c := range f.conns {
		if err := f.applyRule(c); err != nil {
			return err
		}
	}
	return nil
}

// Unblock lets all processes connect again. It resets the connections whose bytes the firewall has been dropping.
func (f *Firewall) Unblock() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.blocked = nil
	for c := range f.conns {
		if c.dropped.Load() {
			c.reset()
		}
	}
}

// Close ends all connections.
func (f *Firewall) Close() error {
	err := f.listener.Close()
	f.mu.Lock()
	f.closed = true
	for c := range f.conns {
		c.reset()
	}
	f.mu.Unlock()
	f.running.Wait()
	return err
}

func (f *Firewall) accept() {
	for {
		client, err := f.listener.Accept()
		if err != nil {
			return
		}
		c := &conn{client: client.(*net.TCPConn)}
		f.running.Go(func() {
			defer f.remove(c)
			if f.add(c) == nil {
				c.forward(f.server)
			}
		})
	}
}

func (f *Firewall) add(c *conn) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return net.ErrClosed
	}
	f.conns[c] = struct{}{}
	return f.applyRule(c)
}

func (f *Firewall) remove(c *conn) {
	_ = c.client.Close()
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.conns, c)
}

// applyRule enforces the firewall on one connection. If a blocked process has opened the connection, applyRule resets
// it or starts to discard its bytes. If the client has already closed its socket, there is no way to tell which
// process it was, so the connection is reset to be safe.
func (f *Firewall) applyRule(c *conn) error {
	if len(f.blocked) == 0 {
		return nil
	}
	blocked, err := openedBy(c.client, f.blocked)
	switch {
	case errors.Is(err, errClientClosed):
		c.reset()
	case err != nil:
		return err
	case blocked && f.action == Drop:
		c.dropped.Store(true)
	case blocked:
		c.reset()
	}
	return nil
}

// forward copies in both directions until either side closes.
func (c *conn) forward(addr string) {
	server, err := net.Dial("tcp", addr)
	if err != nil {
		c.reset()
		return
	}
	var responses sync.WaitGroup
	responses.Go(func() {
		_, _ = io.Copy(filter{c, c.client}, server)
		// The server's side has ended, so close the client's side too. Leave it open if the firewall is dropping this
		// connection's bytes. On such a broken link, a client would not learn of the close.
		if !c.dropped.Load() {
			_ = c.client.Close()
		}
	})
	_, _ = io.Copy(filter{c, server}, c.client)
	_ = server.Close()
	responses.Wait()
}

func (c *conn) reset() {
	// Make Close send a TCP reset. Ignore the error, because the connection may already be closed.
	_ = c.client.SetLinger(0)
	_ = c.client.Close()
}

// filter is a writer that forwards a connection's bytes. Once the action Drop applies to the connection, it silently
// discards them instead.
type filter struct {
	conn *conn
	to   io.Writer
}

func (f filter) Write(p []byte) (int, error) {
	if f.conn.dropped.Load() {
		return len(p), nil
	}
	return f.to.Write(p)
}
