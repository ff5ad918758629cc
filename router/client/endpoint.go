package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/hedge"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// endpoint holds the client's connections to one address. That address belongs to a router, or to a load balancer in
// front of several routers.
type endpoint struct {
	addr   string
	plain  bool // set if the connections use no TLS
	conn   *hedge.Conn
	stream *callstream.Stream
	// streamChannel is the gRPC connection on which the stream above was opened. It needs no lock, because only that
	// stream's callbacks use it, and they never run concurrently.
	streamChannel *grpc.ClientConn
	// streamToken is the token with which the stream was last opened.
	streamToken atomic.Pointer[token]

	watches watchStreams
}

// shuffleAddresses makes each connection try the addresses of a host name in random order. Otherwise all clients
// would use the first router of that name.
const shuffleAddresses = `{"loadBalancingConfig": [{"pick_first": {"shuffleAddressList": true}}]}`

func newEndpoint(ctx context.Context, addr string, o Options, tokens *tokens, selection *selection) (*endpoint, error) {
	authorization := dial.Authorization(o.User, o.Password, o.Token)
	if o.TokenSource != nil {
		authorization = grpc.WithPerRPCCredentials(tokens)
	}
	options := append(callstream.DialOptions(o.Credentials), authorization, dial.FromContext(ctx).Option(), grpc.WithDefaultServiceConfig(shuffleAddresses))
	options = append(options, selection.dialOptions()...)
	if o.FullKeys {
		options = append(options, grpc.WithPerRPCCredentials(fullKeys{}))
	}
	if agent := plainkeys.AgentOf(ctx); agent != "" {
		options = append(options, grpc.WithUserAgent(agent))
	}
	newConn := func() (*hedge.Conn, error) { return hedge.New("dns:///"+addr, options...) }
	conn, err := newConn()
	if err != nil {
		return nil, err
	}
	plain := o.Credentials.Info().SecurityProtocol == "insecure"
	e := &endpoint{addr: addr, plain: plain, conn: conn, watches: watchStreams{dial: newConn, tokens: tokens}}
	e.stream, err = callstream.New(callstream.Config{
		Open:        func(ctx context.Context) (callstream.Wire, error) { return e.openStream(ctx, tokens) },
		Alive:       func(ctx context.Context) error { return healthCheck(conn, e.streamChannel)(ctx) },
		Conn:        conn,
		ConnectWait: time.Second,
		MaxInflight: o.MaxInflight,
		Log:         o.Log.With("router", addr),
	})
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return e, nil
}

func (e *endpoint) openStream(ctx context.Context, tokens *tokens) (callstream.Wire, error) {
	channel, err := e.conn.Acquire(ctx)
	if err != nil {
		return nil, err
	}
	if err := callstream.Probe(ctx, healthCheck(e.conn, channel)); err != nil {
		return nil, err
	}
	router := kvpb.NewKVClient(channel)
	t := tokens.current.Load()
	e.streamToken.Store(t)
	e.streamChannel = channel
	stream, err := router.Stream(t.bind(ctx))
	if err != nil {
		return nil, err
	}
	return tokenWire{stream, t}, nil
}

// ping retries until the router responds. It gives up early on an error that a retry cannot fix, such as a wrong
// certificate. It does not check whether the router is ready.
func (e *endpoint) ping(ctx context.Context) error {
	deadline, _ := ctx.Deadline()
	for attempt := 0; ; attempt++ {
		err := e.identify(ctx)
		if err == nil {
			return nil
		}
		cause, likelyTLS := dial.ExplainOptions(status.Convert(err).Message())
		final := status.Code(err) != codes.Unavailable || tlsRefusal.MatchString(cause) || (likelyTLS && e.plain && speaksTLS(ctx, e.addr))
		if final || !backOff(ctx, attempt, deadline) {
			return fmt.Errorf("%s: %s", e.addr, cause)
		}
	}
}

// identify checks that the server at this address is a router. It first sends a health check for the KV service,
// which needs no credentials. But a proxy in front of a router may answer that check with "unknown service". After
// such an answer, identify tries a real KV call to be sure.
func (e *endpoint) identify(ctx context.Context) error {
	_, err := healthpb.NewHealthClient(e.conn).Check(ctx, &healthpb.HealthCheckRequest{Service: kvpb.KV_ServiceDesc.ServiceName})
	if code := status.Code(err); code != codes.NotFound && code != codes.Unimplemented {
		return err
	}
	err = probe(ctx, kvpb.NewKVClient(e.conn))
	if s := status.Convert(err); s.Code() == codes.Unimplemented && strings.Contains(s.Message(), "unknown service") {
		return errors.New("this is not a router, but perhaps a placement driver or a store: miructl cluster status lists the routers")
	}
	return check(ctx, e.conn)
}

// healthCheck returns a function that checks whether the router at the other end of a gRPC channel responds. It sends
// the check on that channel. Behind a load balancer, a new channel could reach a different router.
func healthCheck(conn *hedge.Conn, channel *grpc.ClientConn) func(context.Context) error {
	return func(ctx context.Context) error {
		err := check(ctx, channel)
		conn.Report(channel, err)
		return err
	}
}

// check returns nil if the peer responds at all.
func check(ctx context.Context, conn grpc.ClientConnInterface) error {
	_, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
	return err
}

func (e *endpoint) close() {
	e.stream.Close()
	e.watches.close()
	_ = e.conn.Close() // fails only if the connection is closed already
}
