package listen

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Limited is a listener with a connection limit. It accepts a few more for a short time, so that
// the server can send them an error (see Surplus). These do not count against the limit.
// Further connections are closed at once.
type Limited struct {
	net.Listener

	max               int64
	admitted, surplus atomic.Int64
	rejected          atomic.Int64
}

// Limit bounds the connections of a listener.
func Limit(l net.Listener, connections int) *Limited {
	return &Limited{Listener: l, max: int64(connections)}
}

// Open counts the open connections, Rejected all that exceeded the limit.
func (c *Limited) Open() int64     { return c.admitted.Load() + c.surplus.Load() }
func (c *Limited) Rejected() int64 { return c.rejected.Load() }

// Accept returns the next connection. The caller must refuse a Surplus one.
func (c *Limited) Accept() (net.Conn, error) {
	for {
		nc, err := c.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if tryIncrement(&c.admitted, c.max) {
			return &countedConn{Conn: nc, count: &c.admitted}, nil
		}
		c.rejected.Add(1)
		if tryIncrement(&c.surplus, maxSurplus) {
			g := &countedConn{Conn: nc, count: &c.surplus, surplus: true}
			g.closeTimer = time.AfterFunc(surplusTimeout, func() { _ = g.Close() })
			return g, nil
		}
		_ = nc.Close()
	}
}

// tryIncrement adds one to count unless that exceeds the limit.
func tryIncrement(count *atomic.Int64, limit int64) bool {
	if count.Add(1) <= limit {
		return true
	}
	count.Add(-1)
	return false
}

// countedConn is a connection of a Limited listener.
type countedConn struct {
	net.Conn

	count      *atomic.Int64 // the counter that includes it
	surplus    bool
	closeTimer *time.Timer // of one that is surplus
	closeOnce  sync.Once
}

// Close frees the connection's slot.
func (g *countedConn) Close() error {
	g.closeOnce.Do(func() {
		g.count.Add(-1)
		if g.closeTimer != nil {
			g.closeTimer.Stop()
		}
	})
	return g.Conn.Close()
}

// CloseWrite half-closes the connection. A full close with unread input would reset it, and
// the client could lose the last response.
func (g *countedConn) CloseWrite() error {
	if c, ok := g.Conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return nil
}

// RemoteAddr marks a surplus connection. The address is the one property that every server
// passes on, also through TLS.
func (g *countedConn) RemoteAddr() net.Addr {
	if g.surplus {
		return surplus{g.Conn.RemoteAddr()}
	}
	return g.Conn.RemoteAddr()
}

type surplus struct{ net.Addr }

// Surplus reports whether a connection from this address is one too many.
func Surplus(a net.Addr) bool {
	_, is := a.(surplus)
	return is
}
