package etcd

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/miruvor/miruvor/internal/net/listen"
)

// Listener serves gRPC and JSON on one port. It reads the opening of each connection, and then gives it to gRPC's own
// server or to net/http's (see [begunConn]).
type Listener struct {
	server     *Server
	port       *listen.Limited
	advertised string
	encryption *tls.Config // nil for plain connections
	grpc       *grpc.Server
	http       *http.Server
	handler    *httpHandler
	health     *health.Server
	// toGRPC and toHTTP are the listeners of the two servers.
	toGRPC, toHTTP *handover

	// open ends when the port closes, and with it the connections that neither server has yet.
	open  context.Context
	close context.CancelFunc
}

// Listen opens the port. Nothing is answered before Serve.
func Listen(c Config) (*Listener, error) {
	encryption, err := c.TLS.ServerConfig("h2", "http/1.1")
	if err != nil {
		return nil, err
	}
	s := New(c)
	port, err := s.config.Open()
	if err != nil {
		return nil, err
	}
	s.self = memberAt(s.config.Advertise(port.Addr().String()))
	l := &Listener{
		server: s, port: port, advertised: s.self.addr, encryption: encryption, health: health.NewServer(),
		toGRPC: newHandover(port), toHTTP: newHandover(port),
	}
	l.open, l.close = context.WithCancel(context.Background())
	l.SetReady(s.config.Ready() == nil)
	s.config.Metrics.MustRegister(s.tenants)
	meter := newMeter(s.config.Metrics, port)
	methods := s.methods()
	gate := s.newGate(methods)
	l.grpc = s.newGRPC(methods, meter, l.health, gate, s.connectionOptions()...)
	relayed := s.newGRPC(methods, meter, l.health, gate, grpc.InTapHandle(acceptRelayed))
	l.handler = s.newHTTPHandler(methods, s.newGateway(methods, meter), relayed, gate)
	l.http = l.handler.newServer()
	return l, nil
}

// Addr returns the address on which the port listens.
func (l *Listener) Addr() string { return l.port.Addr().String() }

// Advertised returns the address that the list of members has for this router.
func (l *Listener) Advertised() string { return l.advertised }

// SetReady makes gRPC's health checks succeed or fail.
func (l *Listener) SetReady(ready bool) {
	state := healthpb.HealthCheckResponse_NOT_SERVING
	if ready {
		state = healthpb.HealthCheckResponse_SERVING
	}
	l.health.SetServingStatus("", state)
}

// Serve answers calls until Drain is called.
func (l *Listener) Serve() error {
	var running sync.WaitGroup
	defer running.Wait()
	// Both return only when their listener closes.
	running.Go(func() { _ = l.grpc.Serve(l.toGRPC) })
	running.Go(func() { _ = l.http.Serve(l.toHTTP) })
	for {
		conn, err := l.port.Accept()
		switch {
		case err == nil:
			running.Go(func() { l.route(l.server.register(conn)) })
		case l.open.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			l.Close()
			return err
		default:
			<-time.After(acceptPause)
		}
	}
}

func (l *Listener) route(conn *clientConn) {
	keep := context.AfterFunc(l.open, func() { _ = conn.Close() })
	defer keep()
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout)) // fails only if the connection is closed
	begun, to, err := l.begin(conn)
	if err != nil || conn.SetDeadline(time.Time{}) != nil || !keep() || !to.give(begun) {
		_ = conn.Close()
	}
}

// begin finds the server for a connection.
func (l *Listener) begin(conn *clientConn) (net.Conn, *handover, error) {
	begun := &begunConn{Conn: conn}
	if l.encryption != nil {
		secured := tls.Server(conn, l.encryption)
		if err := secured.Handshake(); err != nil {
			var plain tls.RecordHeaderError
			if errors.As(err, &plain) && plain.Conn != nil {
				_, _ = io.WriteString(conn, "HTTP/1.0 400 Bad Request\r\n\r\nThis port needs TLS: use https.\n")
			}
			return nil, nil, err
		}
		conn.closeAtExpiry(secured.ConnectionState())
		begun.Conn, begun.auth = secured, credentials.TLSInfo{State: secured.ConnectionState()}
	}
	library, err := begun.readOpening()
	if library {
		return begun, l.toGRPC, nil
	}
	return begun, l.toHTTP, err
}

// Drain stops accepting connections, and waits for the running calls. When ctx ends, it aborts the rest. Streams end
// by themselves, because the router is stopping.
func (l *Listener) Drain(ctx context.Context) {
	l.Close()
	l.health.Shutdown()
	var drained sync.WaitGroup
	drained.Go(func() {
		if l.http.Shutdown(ctx) != nil {
			_ = l.http.Close()
		}
		l.handler.finish(ctx)
	})
	cut := context.AfterFunc(ctx, l.grpc.Stop)
	l.grpc.GracefulStop()
	cut()
	drained.Wait()
}

// Close releases the port.
func (l *Listener) Close() {
	l.close()
	_ = errors.Join(l.port.Close(), l.toGRPC.Close(), l.toHTTP.Close())
}

func closeWrite(conn net.Conn) error {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// handover is a net.Listener that accepts the connections that it is given.
type handover struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newHandover(port net.Listener) *handover {
	return &handover{addr: port.Addr(), conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (h *handover) give(conn net.Conn) bool {
	select {
	case h.conns <- conn:
		return true
	case <-h.closed:
		return false
	}
}

func (h *handover) Accept() (net.Conn, error) {
	select {
	case conn := <-h.conns:
		return conn, nil
	case <-h.closed:
		return nil, net.ErrClosed
	}
}

func (h *handover) Close() error {
	h.once.Do(func() { close(h.closed) })
	return nil
}

func (h *handover) Addr() net.Addr { return h.addr }
