package router

import (
	"context"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/tap"

	"github.com/miruvor/miruvor/internal/callstream"
	"github.com/miruvor/miruvor/internal/listen"
	"github.com/miruvor/miruvor/internal/untrusted"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/dispatch"
	"github.com/miruvor/miruvor/router/load"
)

// frontend serves one client protocol. Its port is open from construction.
type frontend interface {
	// Serve answers until Drain, and then returns nil.
	Serve() error
	// Drain stops accepting, waits for requests in flight until ctx ends, and aborts the rest. The
	// router already rejects new requests.
	Drain(ctx context.Context)
	// Close releases the port. After Serve it does nothing.
	Close()
}

// grpcFrontend is always enabled. Clients discover the other frontends through it.
type grpcFrontend struct {
	listener net.Listener
	server   *grpc.Server
	services grpc.ServiceRegistrar // registers with server, behind the gate
	health   *health.Server
}

// callWorkers is the size of gRPC's goroutine pool. Growing a new stack costs a tenth of a
// unary call. Calls beyond the pool get their own goroutines.
const callWorkers = 256

const (
	// maxStreams bounds the calls that one client's connection may have open.
	maxStreams = 1 << 10
	// handshakeTimeout bounds connection setup.
	handshakeTimeout = 10 * time.Second
)

func (r *Router) openGRPC(s *server, registry *prometheus.Registry) error {
	creds, err := r.config.TLS.Server()
	if err != nil {
		return err
	}
	gate := s.newGate()
	options := append(callstream.ServerOptions(), grpc.Creds(creds),
		grpc.MaxConcurrentStreams(maxStreams), grpc.NumStreamWorkers(callWorkers), grpc.MaxHeaderListSize(untrusted.MaxHeaderBytes),
		grpc.UnaryInterceptor(s.responses.intercept), grpc.InTapHandle(s.acceptCall), grpc.ConnectionTimeout(handshakeTimeout),
		grpc.StreamInterceptor(gate.InterceptStream),
		// Detect dead clients and close idle connections.
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: 30 * time.Minute, Time: time.Minute, Timeout: 20 * time.Second}),
	)
	f := &grpcFrontend{server: grpc.NewServer(options...), health: health.NewServer()}
	f.services = gate.Registrar(f.server)
	kvpb.RegisterKVServer(f.services, s)
	pdpb.RegisterDiscoveryServer(f.services, &discovery{cache: r.cache})
	loadpb.RegisterLoadServer(f.services, r.load)
	healthpb.RegisterHealthServer(f.services, f.health)
	reflection.Register(f.server) // it has only streams
	f.setHealth(healthpb.HealthCheckResponse_NOT_SERVING)
	l, err := listen.TCP(r.config.Addr, "addr")
	if err != nil {
		return err
	}
	limited := listen.Limit(r.connections.Track(l, load.GRPC), r.config.MaxClients)
	f.listener = limited
	unsent := func() float64 { return float64(s.responses.budget.Used()) }
	registry.MustRegister(
		gauge("grpc_connections", "Open gRPC connections.", func() float64 { return float64(limited.Open()) }),
		gauge("grpc_receiving_bytes", "Bytes that open gRPC calls and their arriving messages take.", func() float64 { return float64(gate.Used()) }),
		gauge("unsent_response_bytes", "Bytes of large responses that gRPC clients have not read yet.", unsent),
		gauge("untaken_bytes", "Alias of miruvor_router_unsent_response_bytes.", unsent),
	)
	r.grpc = f
	r.frontends = append(r.frontends, f)
	return nil
}

// acceptCall identifies the caller, or rejects a call on a connection beyond MaxClients.
func (s *server) acceptCall(ctx context.Context, call *tap.Info) (context.Context, error) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ctx, nil // without a caller its requests are refused
	}
	if listen.Surplus(p.Addr) {
		d := s.dispatcher.Reject(dispatch.CauseConnections, 1000, "this router has %d gRPC connections, its maximum: close some, or ask another router", s.config.MaxClients)
		return nil, kvpb.Error(d)
	}
	return s.identify(ctx, p, call), nil
}

func (f *grpcFrontend) Addr() string { return f.listener.Addr().String() }

func (f *grpcFrontend) setHealth(s healthpb.HealthCheckResponse_ServingStatus) {
	f.health.SetServingStatus("", s)
	f.health.SetServingStatus(kvpb.KV_ServiceDesc.ServiceName, s)
}

func (f *grpcFrontend) Serve() error { return f.server.Serve(f.listener) }

func (f *grpcFrontend) Drain(ctx context.Context) {
	cut := context.AfterFunc(ctx, f.server.Stop) // ends every call that is left, and with it GracefulStop
	f.server.GracefulStop()
	cut()
}

func (f *grpcFrontend) Close() { _ = f.listener.Close() }
