package client

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/callstream"
	"github.com/miruvor/miruvor/internal/dial"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// endpoint is one router.
type endpoint struct {
	addr   string
	conn   *grpc.ClientConn
	stream *callstream.Stream
}

func newEndpoint(addr string, o Options) (*endpoint, error) {
	options := append(callstream.DialOptions(o.Credentials), dial.Authorization(o.User, o.Password, o.Token))
	conn, err := grpc.NewClient("dns:///"+addr, options...)
	if err != nil {
		return nil, err
	}
	stream, err := callstream.New(callstream.Config{
		Open:        func(ctx context.Context) (callstream.Wire, error) { return kvpb.NewKVClient(conn).Stream(ctx) },
		Alive:       func(ctx context.Context) error { return check(ctx, conn) },
		Conn:        conn,
		ConnectWait: time.Second,
		MaxInflight: o.MaxInflight,
		Log:         o.Log.With("router", addr),
	})
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return &endpoint{addr: addr, conn: conn, stream: stream}, nil
}

// ping waits for any response from the router. It does not check readiness.
func (e *endpoint) ping(ctx context.Context) error {
	if err := check(ctx, e.conn, grpc.WaitForReady(true)); err != nil {
		return fmt.Errorf("%s: %s", e.addr, dial.Explain(status.Convert(err).Message()))
	}
	return nil
}

// check returns nil if the peer responds at all.
func check(ctx context.Context, conn *grpc.ClientConn, options ...grpc.CallOption) error {
	_, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{}, options...)
	return err
}

func (e *endpoint) close() {
	e.stream.Close()
	_ = e.conn.Close() // it fails only if closed already
}
