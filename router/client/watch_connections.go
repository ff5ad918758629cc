package client

import (
	"slices"
	"sync"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/callstream"
)

// watchesPerConnection is below the 1,024 calls that a router allows on one connection.
const watchesPerConnection = 1000

// watchConnections carry the watches to one router. They are opened as needed and stay until
// Close. Other calls have their own, so no number of watches can make them wait.
type watchConnections struct {
	dial func() (*grpc.ClientConn, error)

	mu     sync.Mutex
	all    []*watchConnection
	closed bool
}

type watchConnection struct {
	conn    *grpc.ClientConn
	watches int
}

// acquire returns a connection with room for one more watch.
func (p *watchConnections) acquire() (conn *grpc.ClientConn, release func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, nil, callstream.ErrClosed
	}
	at := slices.IndexFunc(p.all, func(c *watchConnection) bool { return c.watches < watchesPerConnection })
	if at < 0 {
		if conn, err = p.dial(); err != nil {
			return nil, nil, err
		}
		at = len(p.all)
		p.all = append(p.all, &watchConnection{conn: conn})
	}
	c := p.all[at]
	c.watches++
	return c.conn, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		c.watches--
	}, nil
}

func (p *watchConnections) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, c := range p.all {
		_ = c.conn.Close() // it fails only if closed already
	}
}
