package load

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/peer"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Connections holds the open client connections of all listeners of a router. The zero value is
// ready, and safe for concurrent use.
type Connections struct {
	mu   sync.Mutex
	open map[*guard.Connection]*conn
}

// Session is the protocol-specific state of a connection. Any goroutine may call its methods.
type Session interface {
	// Describe fills in the connection's user and the protocol-specific fields.
	Describe(*loadpb.Client)
	// Kill drops the commands that have not started, and closes the connection.
	Kill()
}

// conn is a connection that appears in the router's list of clients. It need not wrap Read and Write to count bytes,
// because the kernel supplies those counts.
type conn struct {
	*net.TCPConn

	owner  *Connections
	opened time.Time
	local  localAddr
	link   *guard.Connection
	// "session" is the connection's protocol-specific state. It is nil for gRPC and HTTP.
	session  atomic.Pointer[Session]
	ofRouter atomic.Bool // another router has opened the connection
}

// localAddr passes a pointer to a connection to the handlers of that connection's calls. The pointer is hidden in the
// connection's local address, because every server gives that address to its handlers, even through TLS.
type localAddr struct {
	net.Addr

	conn *conn
}

// Track wraps l, so that each accepted connection appears in the router's list of clients until it is closed. It
// tracks nothing if l is not a TCP listener, or if Connections is nil.
func (all *Connections) Track(l net.Listener, p *protocol.Protocol) net.Listener {
	tcp, isTCP := l.(*net.TCPListener)
	if all == nil || !isTCP {
		return l
	}
	return trackedListener{tcp, all, p.Name}
}

type trackedListener struct {
	*net.TCPListener

	all      *Connections
	protocol string
}

func (l trackedListener) Accept() (net.Conn, error) {
	socket, err := l.AcceptTCP()
	if err != nil {
		return nil, err
	}
	c := &conn{TCPConn: socket, owner: l.all, link: &guard.Connection{Protocol: l.protocol}, opened: time.Now()}
	if remote, ok := socket.RemoteAddr().(*net.TCPAddr); ok {
		c.link.Host = remote.AddrPort().Addr().Unmap()
	}
	c.local = localAddr{socket.LocalAddr(), c}
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	if l.all.open == nil {
		l.all.open = map[*guard.Connection]*conn{}
	}
	l.all.open[c.link] = c
	return c, nil
}

func (c *conn) LocalAddr() net.Addr { return &c.local }

func (c *conn) Close() error {
	c.owner.mu.Lock()
	delete(c.owner.open, c.link)
	c.owner.mu.Unlock()
	return c.TCPConn.Close()
}

// connOf takes the result of a connection's LocalAddr method, and returns that connection. It returns nil unless the
// connection's listener was wrapped by Connections.Track.
func connOf(local any) *conn {
	if a, ok := local.(*localAddr); ok {
		return a.conn
	}
	return nil
}

// connOfCall returns the connection of a gRPC call or HTTP request, or nil.
func connOfCall(ctx context.Context) *conn {
	if p, ok := peer.FromContext(ctx); ok {
		return connOf(p.LocalAddr)
	}
	return connOf(ctx.Value(http.LocalAddrContextKey))
}

// AttachCaller links a Caller to its connection, so that the list of clients can show the connection's user and
// traffic. To identify the connection, pass the result of its LocalAddr method as "local".
func AttachCaller(local any, caller *guard.Caller) {
	if c := connOf(local); c != nil {
		caller.SetConnection(c.link)
	}
}

// The list of clients shows routerName as the client's name if a connection comes from another router.
const routerName = "miruvor-router"

// MarkRouter records that the gRPC call in ctx comes from another router. The list of clients then labels the call's
// connection as a router's. This grants no permissions.
func MarkRouter(ctx context.Context) {
	if c := connOfCall(ctx); c != nil {
		c.ofRouter.Store(true)
	}
}

// AttachSession links protocol-specific state to a connection. The router uses s to describe the connection in the list
// of clients, and to close it on request. To identify the connection, pass the result of its LocalAddr method as
// "local".
func AttachSession(local net.Addr, s Session) {
	if c := connOf(local); c != nil {
		c.session.Store(&s)
	}
}

func (all *Connections) count() int {
	all.mu.Lock()
	defer all.mu.Unlock()
	return len(all.open)
}

// find returns nil if the connection has been closed.
func (all *Connections) find(link *guard.Connection) *conn {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.open[link]
}

// list returns the connections, oldest first.
func (all *Connections) list() []*conn {
	all.mu.Lock()
	list := slices.Collect(maps.Values(all.open))
	all.mu.Unlock()
	slices.SortFunc(list, func(a, b *conn) int { return a.opened.Compare(b.opened) })
	return list
}

// describe returns the connection's entry for the list of clients. It fills in the fields that a filter can match,
// but not the traffic statistics.
func (c *conn) describe(router string) *loadpb.Client {
	d := &loadpb.Client{Router: router, Protocol: c.link.Protocol, Addr: c.RemoteAddr().String(), AgeMs: time.Since(c.opened).Milliseconds()}
	if login := c.link.Login.Load(); login != nil {
		d.User, d.TokenName = cmp.Or(login.User, access.DefaultUser), login.TokenName
	}
	if c.ofRouter.Load() {
		d.Name = routerName
	}
	if s := c.session.Load(); s != nil {
		(*s).Describe(d)
	}
	return d
}

// shorten truncates the names in d. They are ASCII, so this cannot split a character.
func shorten(d *loadpb.Client) *loadpb.Client {
	d.Name = d.Name[:min(len(d.Name), maxNameBytes)]
	d.Library = d.Library[:min(len(d.Library), maxNameBytes)]
	return d
}

// measure fills d with the connection's byte counts and idle time, which the kernel tracks. They stay zero if the
// connection has just been closed.
func (c *conn) measure(d *loadpb.Client) {
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			d.ReceivedBytes, d.SentBytes = info.Bytes_received, info.Bytes_acked
			d.IdleMs = int64(info.Last_data_recv)
		}
	})
}

func (c *conn) kill() {
	if s := c.session.Load(); s != nil {
		(*s).Kill()
		return
	}
	_ = c.Close() // it may have been closed already
}
