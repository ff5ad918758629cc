// Package untrusted bounds the memory that callers cause in a gRPC server before a handler runs.
//
// gRPC itself opens any number of calls, waits for the rest of each message without a deadline,
// and decodes it before a handler or unary interceptor can refuse it. An empty nested message
// takes two bytes on the wire and over a hundred in memory. So a Gate takes these steps instead:
//
//  1. It identifies the caller by the headers, and charges the open call (call.go).
//  2. It reads each message in parts, with a charge and a deadline for each (receive.go).
//  3. It estimates and charges what decoding will take (measure.go).
package untrusted

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/budget"
)

// Trust is what a server knows of a caller.
type Trust uint8

const (
	// Unknown is a caller that has not been identified. All such callers share small budgets, and their streams may
	// not stay idle.
	Unknown Trust = iota
	// User is a caller that has valid credentials, or needs none.
	User
	// Node is a process of the cluster. The Gate does not limit the calls of such a process.
	Node
)

// Config configures a Gate.
type Config struct {
	// Trust identifies a caller. It may block, and its result may change during a stream. Required.
	Trust func(context.Context) Trust
	// AdmitUnknown may refuse the call of an unknown caller before any message is read.
	AdmitUnknown func(ctx context.Context, fullMethod string) error
	// AdmitUser may refuse the call of a caller whose Trust is User, as AdmitUnknown does for unknown callers.
	AdmitUser func(ctx context.Context, fullMethod string) error
	// MaxCalls bounds the open calls of users. MaxBytes bounds the total size of the messages that are being received
	// from users.
	MaxCalls, MaxBytes int64
	// Timeout bounds the wait for the next 64 KiB of a message. Default 30 s.
	Timeout time.Duration
	// OnBusy, if not nil, is invoked whenever a gRPC call is refused because a budget is full.
	OnBusy func()
}

// Gate receives the messages of a gRPC server. Register all services through Registrar, and make
// InterceptStream the first stream interceptor. It is safe for concurrent use.
type Gate struct {
	config         Config
	users, unknown budgets
	unaryCalls     sync.Pool // a pool of *call, so that the Gate allocates nothing for a unary call
}

// budgets has separate budgets for open calls and for their messages, so that large messages leave room for small
// calls.
type budgets struct{ calls, messages budget.Budget }

// NewGate returns a Gate for one server.
func NewGate(c Config) *Gate {
	c.Timeout = cmp.Or(c.Timeout, 30*time.Second)
	g := &Gate{config: c}
	g.users.calls.Max = c.MaxCalls * CallBytes
	g.users.messages.Max = c.MaxBytes
	g.unknown.calls.Max = unknownCallBytes
	g.unknown.messages.Max = unknownMessageBytes
	g.unaryCalls.New = func() any { return newCall(g) }
	return g
}

// Join puts the two budgets for callers with the given trust under a memory ceiling. It must run before the first
// gRPC call arrives.
func (g *Gate) Join(trust Trust, calls, messages *budget.Account) {
	g.budgetsOf(trust).calls.Join(calls)
	g.budgetsOf(trust).messages.Join(messages)
}

// Used returns the bytes that open calls and their messages are charged.
func (g *Gate) Used() int64 {
	return g.users.calls.Used() + g.users.messages.Used() + g.unknown.calls.Used() + g.unknown.messages.Used()
}

// Registrar returns a wrapper of server that guards each service that is registered through it. An interceptor cannot
// guard unary calls, because it runs after their message is decoded.
func (g *Gate) Registrar(server *grpc.Server) grpc.ServiceRegistrar { return registrar{g, server} }

type registrar struct {
	gate   *Gate
	server *grpc.Server
}

func (r registrar) RegisterService(service *grpc.ServiceDesc, implementation any) {
	guarded := *service
	guarded.Methods = slices.Clone(service.Methods)
	for i, m := range service.Methods {
		guarded.Methods[i].Handler = r.gate.guardUnary(m.Handler)
	}
	r.server.RegisterService(&guarded, implementation)
}

func (g *Gate) guardUnary(handle grpc.MethodHandler) grpc.MethodHandler {
	return func(srv any, ctx context.Context, receive func(any) error, next grpc.UnaryServerInterceptor) (any, error) {
		trust := g.config.Trust(ctx)
		if trust == Node {
			return handle(srv, ctx, receive, next)
		}
		c := g.unaryCalls.Get().(*call)
		defer c.recycle()
		if err := c.open(ctx, trust); err != nil {
			return nil, err
		}
		return handle(srv, ctx, c.receiveUnary, next)
	}
}

// InterceptStream is a grpc.StreamServerInterceptor.
func (g *Gate) InterceptStream(srv any, in grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	trust := g.config.Trust(in.Context())
	if trust == Node {
		return handle(srv, in)
	}
	c := newCall(g)
	c.lasting, c.manyMessages = true, info.IsClientStream
	defer c.close()
	if err := c.open(in.Context(), trust); err != nil {
		return err
	}
	return handle(srv, guardedStream{in, c})
}

type guardedStream struct {
	grpc.ServerStream

	call *call
}

func (s guardedStream) RecvMsg(request any) error { return s.call.receive(request) }

func (g *Gate) budgetsOf(trust Trust) *budgets {
	if trust == Unknown {
		return &g.unknown
	}
	return &g.users
}
