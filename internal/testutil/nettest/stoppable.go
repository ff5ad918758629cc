package nettest

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
)

// Stoppable dials connections for a client that can stop reading, as a suspended process does.
type Stoppable struct{ stopped atomic.Bool }

// Stop makes all further reads wait until their connection is closed.
func (s *Stoppable) Stop() { s.stopped.Store(true) }

// Dial is like [Dial].
func (s *Stoppable) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &stoppableConn{Conn: conn, client: s, closed: make(chan struct{})}, nil
}

type stoppableConn struct {
	net.Conn

	client *Stoppable
	closed chan struct{}
	once   sync.Once
}

func (c *stoppableConn) Read(to []byte) (int, error) {
	if c.client.stopped.Load() {
		<-c.closed
	}
	return c.Conn.Read(to)
}

func (c *stoppableConn) Close() error {
	err := c.Conn.Close()
	c.once.Do(func() { close(c.closed) })
	return err
}
