package listen

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Limited is a listener with a connection limit. When it is full, it still accepts a few surplus connections, so that
// the server can send them an error. They do not count against the limit, and are closed after a short time. Any
// further connections are closed at once.
type Limited struct {
	net.Listener

	shares            *Shares
	surplus, rejected atomic.Int64
}

// Limit wraps a listener so that it enforces the connection limit in "shares". Each admitted connection occupies a
// Slot, which the server can look up with SlotOf.
func Limit(l net.Listener, shares *Shares) *Limited { return &Limited{Listener: l, shares: shares} }

// Open returns the number of open connections. Rejected returns how many connections have exceeded the limit.
func (c *Limited) Open() int64     { return int64(c.shares.Open()) + c.surplus.Load() }
func (c *Limited) Rejected() int64 { return c.rejected.Load() }

// Accept returns the next connection. The caller must refuse the connection if Surplus reports that it is over the
// limit.
func (c *Limited) Accept() (net.Conn, error) {
	for {
		nc, err := c.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if slot := c.shares.Admit(nc); slot != nil {
			return &countedConn{Conn: nc, remote: newRemoteAddr(nc, slot), release: slot.Release}, nil
		}
		c.rejected.Add(1)
		if tryIncrement(&c.surplus, maxSurplus) {
			return c.newSurplus(nc), nil
		}
		_ = nc.Close()
	}
}

// newSurplus wraps a surplus connection: one that exceeds the connection limit, and is accepted only so that the
// server can send an error. The connection closes itself after surplusTimeout.
func (c *Limited) newSurplus(nc net.Conn) net.Conn {
	uncount := sync.OnceFunc(func() { c.surplus.Add(-1) })
	timer := time.AfterFunc(surplusTimeout, func() {
		uncount()
		_ = nc.Close()
	})
	release := func() {
		timer.Stop()
		uncount()
	}
	return &countedConn{Conn: nc, remote: newRemoteAddr(nc, nil), release: release}
}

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

	remote  *remoteAddr
	release func() // stops counting the connection; safe to call more than once
}

// Close frees the connection's slot.
func (g *countedConn) Close() error {
	g.release()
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

// RemoteAddr returns the client's address, with the connection's Slot attached. The Slot is the connection's place in
// the port's connection limit, and handlers retrieve it with SlotOf. The address is the only property of a connection
// that every server passes to its handlers, even through TLS.
func (g *countedConn) RemoteAddr() net.Addr { return g.remote }

type remoteAddr struct {
	net.Addr

	slot *Slot // nil for a connection beyond the limit
	text string
}

func newRemoteAddr(nc net.Conn, slot *Slot) *remoteAddr {
	addr := nc.RemoteAddr()
	return &remoteAddr{addr, slot, addr.String()}
}

// String allocates nothing, because a router checks the address at each gRPC call.
func (a *remoteAddr) String() string { return a.text }

// Surplus reports whether the connection with this remote address exceeds the connection limit.
func Surplus(a net.Addr) bool {
	remote, limited := a.(*remoteAddr)
	return limited && remote.slot == nil
}

// SlotOf returns the Slot of the connection with the given remote address, or nil if the connection has none.
func SlotOf(a net.Addr) *Slot {
	if remote, limited := a.(*remoteAddr); limited {
		return remote.slot
	}
	return nil
}
