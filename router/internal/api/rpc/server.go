package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/tap"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/net/untrusted"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/api/kv"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Server is the gRPC listener. It is always enabled: clients discover the other listeners through it.
type Server struct {
	listener net.Listener
	server   *grpc.Server
	// services is the registrar for adding gRPC services to the server. It wraps each service to limit the number of
	// open calls and the memory of their messages (see newGate).
	services grpc.ServiceRegistrar
	health   *health.Server
	kv       *service
}

// service is the gRPC service KV. It adds the streams to a kv.Service, and bounds the memory that responses take until
// the client has read them.
type service struct {
	*kv.Service

	config    Config
	calls     *calls.Runner
	responses *responseLimiter
	backlog   *budget.Budget // bounds the memory of unanswered requests on all client streams
}

func newService(c Config) *service {
	backlog := &budget.Budget{Max: 2 * c.UnreadResponses.Max}
	return &service{
		Service: c.KV, config: c, backlog: backlog.Join(c.Memory.GRPCBacklog), calls: c.Calls,
		responses: &responseLimiter{budget: c.UnreadResponses, dispatcher: c.Calls.Dispatcher},
	}
}

// Listen opens the port. Nothing is answered before Serve.
func Listen(c Config) (*Server, error) {
	creds, err := c.TLS.Server()
	if err != nil {
		return nil, err
	}
	s := newService(c)
	gate := s.newGate()
	gate.Join(untrusted.User, c.Memory.GRPCCalls, c.Memory.GRPCMessages)
	gate.Join(untrusted.Unknown, c.Memory.AnonymousCalls, c.Memory.AnonymousMessages)
	options := append(callstream.ServerOptions(), grpc.Creds(creds),
		grpc.MaxConcurrentStreams(maxStreams), grpc.NumStreamWorkers(callWorkers), grpc.MaxHeaderListSize(untrusted.MaxHeaderBytes),
		grpc.UnaryInterceptor(s.responses.intercept), grpc.InTapHandle(s.acceptCall), grpc.ConnectionTimeout(handshakeTimeout),
		grpc.StreamInterceptor(gate.InterceptStream),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: maxConnectionIdle, Time: pingInterval, Timeout: pingTimeout}),
	)
	options = append(options, s.tracingOptions()...)
	f := &Server{server: grpc.NewServer(options...), health: health.NewServer(), kv: s}
	f.services = gate.Registrar(f.server)
	kvpb.RegisterKVServer(f.services, s)
	registerPlainKV(f.services, s)
	pdpb.RegisterDiscoveryServer(f.services, &discovery{cache: c.Calls.Routes, guard: c.Guard})
	loadpb.RegisterLoadServer(f.services, c.Load)
	healthpb.RegisterHealthServer(f.services, f.health)
	// The gRPC reflection service bypasses f.services, the wrapper that limits open calls. That is safe: the service
	// has only streaming methods, and gate.InterceptStream limits all streams.
	reflection.Register(describedServices{f.server})
	if err := s.registerAdmin(f.services); err != nil {
		return nil, err
	}
	f.setHealth(healthpb.HealthCheckResponse_NOT_SERVING)
	limited, err := c.Open()
	if err != nil {
		return nil, err
	}
	f.listener = limited
	unsent := func() float64 { return float64(s.responses.budget.Used()) }
	c.Metrics.MustRegister(
		gauge("grpc_connections", "Open gRPC connections.", func() float64 { return float64(limited.Open()) }),
		gauge("grpc_receiving_bytes", "Bytes that open gRPC calls and their arriving messages take.", func() float64 { return float64(gate.Used()) }),
		gauge("unsent_response_bytes", "Bytes of large responses that gRPC clients have not read yet.", unsent),
		gauge("untaken_bytes", "Alias of miruvor_router_unsent_response_bytes.", unsent),
	)
	return f, nil
}

// acceptCall adds the caller to the context of a new gRPC call. It rejects the call if its connection is over the
// limit Config.MaxClients.
func (s *service) acceptCall(ctx context.Context, call *tap.Info) (context.Context, error) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ctx, nil // the caller cannot be identified, so later permission checks will refuse the call's requests
	}
	if d := s.config.RefuseSurplus(p.Addr); d != nil {
		s.calls.Dispatcher.CountRejection(dispatch.CauseConnections)
		return nil, kvpb.Error(d)
	}
	if slot := listen.SlotOf(p.Addr); slot != nil && !slot.Claimed() {
		ctx = context.WithValue(ctx, slotKey{}, slot)
	}
	return s.identify(ctx, p, call), nil
}

// Services returns a registrar for adding gRPC services, which must be added before Serve is called. Their calls
// count towards the server's limits on open calls and on memory.
func (f *Server) Services() grpc.ServiceRegistrar { return f.services }

// SetReady makes health checks succeed or fail. It has no effect once SetLeaving was called.
func (f *Server) SetReady(ready bool) {
	if ready {
		f.setHealth(healthpb.HealthCheckResponse_SERVING)
	} else {
		f.setHealth(healthpb.HealthCheckResponse_NOT_SERVING)
	}
}

// SetLeaving makes health checks fail from now on.
func (f *Server) SetLeaving() { f.health.Shutdown() }

// Addr returns the address on which the server listens.
func (f *Server) Addr() string { return f.listener.Addr().String() }

func (f *Server) setHealth(s healthpb.HealthCheckResponse_ServingStatus) {
	f.health.SetServingStatus("", s)
	f.health.SetServingStatus(kvpb.KV_ServiceDesc.ServiceName, s)
}

// Serve answers calls until Drain is called.
func (f *Server) Serve() error {
	if err := f.server.Serve(f.listener); !errors.Is(err, grpc.ErrServerStopped) {
		return err
	}
	return nil // Drain came first.
}

// Drain waits for open calls until ctx ends, and aborts the rest.
func (f *Server) Drain(ctx context.Context) {
	// When ctx ends, Stop aborts the remaining calls, which makes GracefulStop return.
	cut := context.AfterFunc(ctx, f.server.Stop)
	f.server.GracefulStop()
	cut()
}

// Close releases the port.
func (f *Server) Close() { _ = f.listener.Close() }

// identify adds the caller and its unverified credentials to the context of a gRPC call. It runs on the goroutine
// that reads the connection, so it must not block. It therefore leaves the slow password check to trustOf, which runs
// later.
func (s *service) identify(ctx context.Context, p *peer.Peer, call *tap.Info) context.Context {
	var connection *tls.ConnectionState
	if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
		connection = &info.State
	}
	caller := s.config.Identify(p.Addr, p.LocalAddr, connection, strings.Join(call.Header["authorization"], ","))
	caller.PresentAgent(call.Header["user-agent"])
	selectKeyspace(caller, call)
	return guard.With(ctx, caller)
}

func gauge(name, help string, value func() float64) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "miruvor_router_" + name, Help: help}, value)
}
