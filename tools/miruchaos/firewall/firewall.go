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

// Firewall forwards connections to a server.
type Firewall struct {
	listener net.Listener
	server   string
	running  sync.WaitGroup

	// mu is held while a connection's owner is looked up, so that no connection misses a rule.
	mu      sync.Mutex
	conns   map[*conn]struct{}
	action  Action
	blocked []int // process IDs
	closed  bool
}

// conn is the connection of one client.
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

// Block applies an action to the present and future connections of some processes, until Unblock.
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

// Unblock lets all processes connect again. It resets the connections that have lost bytes.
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

// applyRule resets or drops a connection if its process is blocked. While any process is blocked, it also resets a
// connection that the client has closed, because the owner of a closed socket cannot be found.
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
		if !c.dropped.Load() { // a client whose bytes are dropped must not see the server close
			_ = c.client.Close()
		}
	})
	_, _ = io.Copy(filter{c, server}, c.client)
	_ = server.Close()
	responses.Wait()
}

func (c *conn) reset() {
	_ = c.client.SetLinger(0) // fails if the connection is closed already
	_ = c.client.Close()
}

// filter discards what is written once the connection is dropped.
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
