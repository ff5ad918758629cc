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
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// door is a protocol that clients come in by. It listens from its making on.
type door interface {
	// Serve answers until Drain, and then returns nil.
	Serve() error
	// Drain takes nothing new, lets what is under way finish until ctx ends, and
	// cuts off what is left then. The router refuses new requests already.
	Drain(ctx context.Context)
	// Close gives back the port. After Serve it does nothing.
	Close()
}

// grpcDoor is the first of the doors, and the one that others can be found by.
type grpcDoor struct {
	listener net.Listener
	server   *grpc.Server
	health   *health.Server
}

// callWorkers are goroutines that gRPC keeps for calls, their stacks grown
// already: growing a new one for each unary call is a tenth of the call's cost.
// More calls at once get goroutines of their own.
const callWorkers = 256

const (
	// maxStreams bounds the calls that one client's connection may have open.
	maxStreams = 1 << 10
	// greeting is how long a client may take over the beginning of a connection.
	greeting = 10 * time.Second
)

func (r *Router) openGRPC(s *server, registry *prometheus.Registry) error {
	creds, err := r.config.TLS.Server()
	if err != nil {
		return err
	}
	options := append(callstream.ServerOptions(), grpc.Creds(creds),
		grpc.MaxConcurrentStreams(maxStreams), grpc.NumStreamWorkers(callWorkers),
		grpc.UnaryInterceptor(s.held.weigh), grpc.InTapHandle(s.greet), grpc.ConnectionTimeout(greeting),
		// A client that vanished without a word is found, one that has nothing to
		// ask is asked to come again.
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: 30 * time.Minute, Time: time.Minute, Timeout: 20 * time.Second}),
	)
	d := &grpcDoor{server: grpc.NewServer(options...), health: health.NewServer()}
	kvpb.RegisterKVServer(d.server, s)
	pdpb.RegisterDiscoveryServer(d.server, &discovery{cache: r.cache})
	healthpb.RegisterHealthServer(d.server, d.health)
	reflection.Register(d.server)
	d.setHealth(healthpb.HealthCheckResponse_NOT_SERVING)
	l, err := listen.TCP(r.config.Addr, "addr")
	if err != nil {
		return err
	}
	crowd := listen.Limit(l, r.config.MaxClients)
	d.listener = crowd
	unsent := func() float64 { return float64(s.held.budget.Used()) }
	registry.MustRegister(
		gauge("grpc_connections", "Open gRPC connections.", func() float64 { return float64(crowd.Open()) }),
		gauge("unsent_response_bytes", "Bytes of large responses that gRPC clients have not read yet.", unsent),
		gauge("untaken_bytes", "Alias of miruvor_router_unsent_response_bytes.", unsent),
	)
	r.grpc, r.doors = d, append(r.doors, d)
	return nil
}

// greet turns the calls of a connection away of which there are too many.
func (s *server) greet(ctx context.Context, _ *tap.Info) (context.Context, error) {
	if p, ok := peer.FromContext(ctx); ok && listen.Surplus(p.Addr) {
		d := s.control.admission.busy(crowded, 1000, "this router has %d gRPC connections, its maximum: close some, or ask another router", s.config.MaxClients)
		return nil, kvpb.Error(d)
	}
	return ctx, nil
}

func (d *grpcDoor) Addr() string { return d.listener.Addr().String() }

func (d *grpcDoor) setHealth(s healthpb.HealthCheckResponse_ServingStatus) {
	d.health.SetServingStatus("", s)
	d.health.SetServingStatus(kvpb.KV_ServiceDesc.ServiceName, s)
}

func (d *grpcDoor) Serve() error { return d.server.Serve(d.listener) }

func (d *grpcDoor) Drain(ctx context.Context) {
	cut := context.AfterFunc(ctx, d.server.Stop) // ends every call that is left, and with it GracefulStop
	d.server.GracefulStop()
	cut()
}

func (d *grpcDoor) Close() { _ = d.listener.Close() }
