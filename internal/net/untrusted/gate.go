// Package untrusted bounds the memory that callers can make a gRPC server use before a handler runs.
//
// gRPC itself opens any number of calls, waits for the rest of each message without a deadline, and decodes the
// message before a handler or unary interceptor can refuse it. Decoding can multiply the size: an empty nested
// message takes two bytes on the wire and over a hundred in memory. So a Gate receives the messages instead, and
// reserves memory from a budget at each step:
//
//  1. It identifies the caller by the headers, and reserves memory for the open call (call.go).
//  2. It reads each message in parts. For each part it reserves memory and sets a deadline (receive.go).
//  3. It estimates and reserves the memory that decoding will take (measure.go). That stays reserved while the handler
//     has the request, because the handler's own limits count the request's bytes.
package untrusted

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Trust classifies a caller as unidentified, as a user, or as a process of the cluster.
type Trust uint8

const (
	// Unknown is a caller that has not been identified. All such callers share a small amount of memory, and their
	// streams are closed if they stay idle.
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
	// AdmitUnknown runs for each call of an unidentified caller, before any message is read. It refuses the call by
	// returning an error.
	AdmitUnknown func(ctx context.Context, fullMethod string) error
	// AdmitUser can refuse a user's call by returning an error. It runs as soon as the caller is identified as a
	// user, before the next message is read.
	AdmitUser func(ctx context.Context, fullMethod string) error
	// MaxCalls bounds the open calls of all identified users together. MaxBytes bounds the total size of the messages
	// that are being received from them.
	MaxCalls, MaxBytes int64
	// SharesOf, if not nil, returns the part of those two limits that belongs to a user's tenant.
	SharesOf func(context.Context) *Shares
	// MaxMessageBytes bounds one message. Default callstream.MaxMessageBytes.
	MaxMessageBytes int
	// Refuse, if not nil, words the Gate's refusals for a protocol with errors of its own. "ofStream" is set for a stream of
	// requests, and for a caller without credentials, which may be logging in to open one.
	Refuse func(d *kvpb.ErrorDetail, ofStream bool) error
	// Inspect, if not nil, can refuse an encoded message before it is measured and decoded into the request.
	Inspect func(wire []byte, request any) error
	// Timeout bounds the wait for the next 64 KiB of a message. Default 30 s.
	Timeout time.Duration
	// OnBusy, if not nil, is invoked whenever a gRPC call is refused because open calls or their messages use too
	// much memory.
	OnBusy func()
}

// Gate receives the messages of a gRPC server, and bounds the memory that calls use before their handlers run.
// Register all services through Registrar, and make InterceptStream the first stream interceptor. A Gate is safe for
// concurrent use.
type Gate struct {
	config         Config
	users, unknown budgets
	shapes         shapes
	unaryCalls     sync.Pool // a pool of *call, so that the Gate allocates nothing for a unary call
}

// budgets holds two memory limits: one for the fixed overhead of each running call, and one for incoming messages.
// They are separate so that large messages cannot keep a small call from starting.
type budgets struct{ calls, messages budget.Budget }

// Shares counts what one tenant holds of a Gate's memory. Its streams count apart, so that they leave room for its calls.
type Shares struct{ calls, streams, messages budget.Share }

// NewGate returns a Gate for one server.
func NewGate(c Config) *Gate {
	c.Timeout = cmp.Or(c.Timeout, 30*time.Second)
	c.MaxMessageBytes = cmp.Or(c.MaxMessageBytes, callstream.MaxMessageBytes)
	g := &Gate{config: c}
	g.users.calls.Max = c.MaxCalls * CallBytes
	g.users.messages.Max = c.MaxBytes
	g.unknown.calls.Max = unknownCallBytes
	g.unknown.messages.Max = unknownMessageBytes
	g.unaryCalls.New = func() any { return newCall(g) }
	return g
}

// Join makes the Gate's memory count against the process's overall limit. It must run before the first gRPC call
// arrives.
//
// "trust" selects whose memory is meant: that of users, or that of unidentified callers. The two accounts count the
// memory of their open calls and of their incoming messages.
func (g *Gate) Join(trust Trust, calls, messages *budget.Account) {
	g.budgetsOf(trust).calls.Join(calls)
	g.budgetsOf(trust).messages.Join(messages)
}

// Used returns how many bytes of memory are reserved for open calls and their messages.
func (g *Gate) Used() int64 {
	return g.users.calls.Used() + g.users.messages.Used() + g.unknown.calls.Used() + g.unknown.messages.Used()
}

// Registrar wraps a gRPC server, so that the Gate's memory and time limits apply to the unary calls of each service
// registered through the wrapper. An interceptor could not enforce those limits, because it runs after the request is
// decoded.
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

// InterceptStream is a grpc.StreamServerInterceptor that applies the Gate's memory and time limits to a streaming
// call. Calls from the cluster's own processes are exempt.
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
