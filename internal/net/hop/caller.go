package hop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"storj.io/drpc/drpcconn"
	"storj.io/drpc/drpcmetadata"
	"storj.io/drpc/drpcmigrate"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/dial"
)

// Caller opens streams to one address. The clients that are generated from the .proto files use a Caller as their
// connection.
type Caller struct {
	Address     string // host:port
	Credentials credentials.TransportCredentials
	// Cluster, if not zero, is the ID of the caller's cluster. A server that belongs to another cluster refuses the
	// stream before any message is sent.
	Cluster ident.ClusterID
	// Via, if not nil, makes the connection go through another store.
	Via *Relay
	// Dial, if not nil, opens the connection in place of a TCP dial.
	Dial dial.Func
	// MayIdle lets the heartbeats slow down while the caller sends nothing. A silent server is then noticed after 10 s at
	// the latest, or a second after the next message. It does not suit a caller that waits for responses.
	MayIdle bool
}

// These are the keys of a stream's metadata. A server ignores those that it does not know.
const (
	clusterKey = "cluster"
	mayIdleKey = "may-idle"
)

var _ grpc.ClientConnInterface = Caller{}

// NewStream connects, opens a stream and waits for the server's first heartbeat. The connection and the stream close
// when ctx ends or an error is received.
func (c Caller) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	connection, err := c.connect(ctx)
	if err != nil {
		return nil, connectError{err}
	}
	d := drpcconn.NewWithOptions(connection, drpcconn.Options{Manager: options()})
	go connection.watch(d.Closed(), c.MayIdle)
	if c.MayIdle {
		ctx = drpcmetadata.Add(ctx, mayIdleKey, "1")
	}
	if c.Cluster != 0 {
		ctx = drpcmetadata.Add(ctx, clusterKey, c.Cluster.String())
	}
	s, err := d.NewStream(ctx, method, encoding{})
	if err == nil {
		err = s.MsgRecv(nil, heartbeat{})
	}
	if err != nil {
		_ = d.Close() // err is the cause to report
		return nil, status.Error(codes.Unavailable, c.explain(ctx, err))
	}
	return &clientStream{stream: stream{s}, ctx: ctx, close: func() { _ = d.Close() }}, nil
}

// connectError is a gRPC status error for a failure to connect. It keeps the underlying error for errors.Is.
type connectError struct{ cause error }

func (e connectError) Error() string { return e.GRPCStatus().String() }

func (e connectError) Unwrap() error { return e.cause }

func (e connectError) GRPCStatus() *status.Status {
	return status.New(codes.Unavailable, dial.Explain(e.cause.Error()))
}

// explain says why a new connection ended before the server's first message.
func (c Caller) explain(ctx context.Context, err error) string {
	closed := errors.Is(err, io.EOF) || errors.Is(err, context.Canceled) || errors.Is(err, syscall.ECONNRESET)
	if closed && ctx.Err() == nil && c.Credentials.Info().SecurityProtocol != "tls" {
		return "the connection was closed without an answer" + dial.NeedsTLS
	}
	return dial.Explain(plain(err))
}

// Invoke always fails: unary calls are not supported.
func (c Caller) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	return status.Error(codes.Unimplemented, "only streaming calls are supported")
}

func (c Caller) connect(ctx context.Context) (*watchedConn, error) {
	ctx, cancel := context.WithTimeout(ctx, dial.Timeout)
	defer cancel()
	raw, err := c.dial(ctx)
	if err != nil {
		return nil, err
	}
	secured, err := c.secure(ctx, c.Address, raw)
	if err != nil {
		return nil, err
	}
	return &watchedConn{Conn: drpcmigrate.NewHeaderConn(secured, drpcmigrate.DRPCHeader), pace: newPace()}, nil
}

func (c Caller) dial(ctx context.Context) (net.Conn, error) {
	if c.Via != nil {
		return c.dialRelay(ctx)
	}
	return dialWith(ctx, c.Dial, c.Address)
}

// dialWith connects with f, or over TCP if f is nil.
func dialWith(ctx context.Context, f dial.Func, address string) (net.Conn, error) {
	if f != nil {
		return f(ctx, address)
	}
	dialer := net.Dialer{Timeout: connectTimeout}
	return dialer.DialContext(ctx, "tcp", address)
}

// secure does the TLS handshake, if TLS is configured. On failure it closes the given connection.
func (c Caller) secure(ctx context.Context, address string, raw net.Conn) (net.Conn, error) {
	secured, _, err := c.Credentials.ClientHandshake(ctx, address, raw)
	if err != nil {
		_ = raw.Close()
		return nil, fmt.Errorf("TLS handshake with %s: %w", address, err)
	}
	return secured, nil
}
