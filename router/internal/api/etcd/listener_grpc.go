package etcd

import (
	"context"
	"math"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/untrusted"
	"github.com/miruvor/miruvor/internal/net/vtcodec"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func (s *Server) newGate(methods []method) *untrusted.Gate {
	needsLogin := map[string]method{}
	for _, m := range methods {
		if m.name != "Authenticate" && m.name != "AuthStatus" {
			needsLogin["/"+m.service+"/"+m.name] = m
		}
	}
	gate := untrusted.NewGate(untrusted.Config{
		Trust: trustOf,
		AdmitUnknown: func(ctx context.Context, fullMethod string) error {
			if m, needs := needsLogin[fullMethod]; needs {
				return s.refuseUnknown(ctx, m)
			}
			return nil
		},
		MaxCalls: int64(s.config.MaxClients+memory.WatchStreams(s.config.MaxWatches, s.config.WatchBufferBytes)) +
			s.config.MaxReceivingBytes/untrusted.CallBytes,
		MaxBytes: s.config.MaxReceivingBytes, MaxMessageBytes: s.config.MaxRequestBytes + messageSlackBytes,
		Inspect:  s.checkEncoded,
		SharesOf: func(ctx context.Context) *untrusted.Shares { return &s.sharesOf(ctx).receiving },
		Refuse: func(d *kvpb.ErrorDetail, ofStream bool) error {
			if ofStream && d.Reason == kvpb.Reason_REASON_BUSY {
				return openLater(d.Message)
			}
			return toEtcd(kvpb.Error(d))
		},
	})
	gate.Join(untrusted.User, s.config.Memory.EtcdCalls, s.config.Memory.EtcdMessages)
	gate.Join(untrusted.Unknown, s.config.Memory.EtcdLoginCalls, s.config.Memory.EtcdLoginMessages)
	return gate
}

// connectionOptions are those of the server that owns its connections.
func (s *Server) connectionOptions() []grpc.ServerOption {
	readBuffer := plainReadBytes
	if s.config.TLS.Enabled() {
		readBuffer = 0 // TLS buffers a whole record.
	}
	return []grpc.ServerOption{
		grpc.Creds(afterHandshake{insecure.NewCredentials()}), grpc.ConnectionTimeout(handshakeTimeout), grpc.InTapHandle(s.acceptCall),
		grpc.MaxConcurrentStreams(maxStreams), grpc.NumStreamWorkers(callWorkers), grpc.MaxHeaderListSize(untrusted.MaxHeaderBytes),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingInterval, Timeout: pingTimeout}), grpc.ReadBufferSize(readBuffer),
	}
}

func (s *Server) newGRPC(methods []method, meter *meter, health healthpb.HealthServer, gate *untrusted.Gate, options ...grpc.ServerOption) *grpc.Server {
	// The common options let a client ping every 5 s, as etcd does. A response has no limit, because a Range has no pages.
	server := grpc.NewServer(slices.Concat(callstream.ServerOptions(), options, []grpc.ServerOption{
		grpc.MaxSendMsgSize(math.MaxInt32), grpc.ForceServerCodecV2(pacedCodec{vtcodec.New()}), grpc.StreamInterceptor(gate.InterceptStream),
	})...)
	services := map[string]*grpc.ServiceDesc{}
	for _, m := range methods {
		if services[m.service] == nil {
			services[m.service] = &grpc.ServiceDesc{ServiceName: m.service}
		}
		s.describe(services[m.service], m, meter)
	}
	for _, service := range services {
		gate.Registrar(server).RegisterService(service, nil)
	}
	healthpb.RegisterHealthServer(gate.Registrar(server), health)
	return server
}

func trustOf(ctx context.Context) untrusted.Trust {
	if isKnown(guard.From(ctx)) {
		return untrusted.User
	}
	return untrusted.Unknown
}

// acceptCall runs on the goroutine that reads the connection, so it must not block.
func (s *Server) acceptCall(ctx context.Context, call *tap.Info) (context.Context, error) {
	from, _ := peer.FromContext(ctx)
	return s.identify(ctx, from, call.Header)
}

func (s *Server) describe(service *grpc.ServiceDesc, m method, meter *meter) {
	if m.stream != nil {
		service.Streams = append(service.Streams, grpc.StreamDesc{
			StreamName: m.name, ServerStreams: true, ClientStreams: m.manyRequests,
			Handler: func(_ any, stream grpc.ServerStream) error {
				p := s.newPace(stream.Context())
				return meter.countStream(m, m.stream(chargedStream{stream, context.WithValue(stream.Context(), paceKey{}, p), p, new(vtcodec.SendQueue)}))
			},
		})
		return
	}
	service.Methods = append(service.Methods, grpc.MethodDesc{
		MethodName: m.name,
		Handler: func(_ any, ctx context.Context, receive func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			began := time.Now()
			response, err := m.unary(ctx, receive)
			if err == nil {
				response, err = s.charged(ctx, nil, response, m.readsOnly)
			}
			return response, meter.count(m, began, err)
		},
	})
}

// charged counts a response against the caller's quota, and against the router's memory until gRPC has written it.
// A unary call has no pace yet.
func (s *Server) charged(ctx context.Context, p *pace, response any, mayRefuse bool) (any, error) {
	m := response.(proto.Message)
	size := proto.Size(m)
	if p == nil && calls.ValueCost(size) > 0 {
		p = s.newPace(ctx)
	}
	cost, err := s.reserve(ctx, p, size, mayRefuse)
	switch {
	case err != nil:
		return nil, err
	case cost == 0:
		if p != nil {
			p.taken.Add(int64(size)) // Flow control stops a stream's sends after 64 KiB.
		}
		return sizedMessage{m, size}, nil
	}
	return &pacedMessage{sizedMessage{m, size}, p, cost}, nil
}

// reserve acquires the memory of a response, and returns what must be released. The response of a write or of a stream
// cannot be refused, and overdraws the budget until its [pace] ends that. A small response needs no pace.
func (s *Server) reserve(ctx context.Context, p *pace, size int, mayRefuse bool) (cost int, err error) {
	switch cost = calls.ValueCost(size); {
	case cost == 0:
	case !mayRefuse:
		s.spaces.replies.ForceAcquireFor(&p.shares.unread, cost)
	case cost > s.spaces.replies.LargestShare():
		return 0, s.spaces.replyTooLarge()
	case !s.spaces.acquireUnread(p.shares, cost):
		return 0, s.spaces.noRoom()
	}
	return s.spaces.paceReply(ctx, p, size, cost, mayRefuse)
}

// chargedStream charges each message that it sends. Flow control then holds the next one back until the client reads.
type chargedStream struct {
	grpc.ServerStream

	ctx   context.Context
	pace  *pace
	small *vtcodec.SendQueue // has the messages that are too small for a charge
}

func (c chargedStream) Context() context.Context { return c.ctx }

func (c chargedStream) SendMsg(message any) error {
	message, _ = c.pace.server.charged(c.ctx, c.pace, message, false)
	if small, isSmall := message.(sizedMessage); isSmall {
		var err error
		if message, err = c.small.Admit(c.ctx, small); err != nil {
			return status.FromContextError(err).Err()
		}
	}
	return c.ServerStream.SendMsg(message)
}

// sizedMessage is a response that proto.Size has measured, and that must not change any more. It is a vtcodec.Message,
// so that it is encoded into a pooled buffer.
type sizedMessage struct {
	message proto.Message
	size    int
}

func (m sizedMessage) SizeVT() int { return m.size }

// MarshalToSizedBufferVT uses the sizes that proto.Size has left in the message, which saves a pass over a list's keys.
func (m sizedMessage) MarshalToSizedBufferVT(to []byte) (int, error) {
	written, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(to[:0], m.message)
	return len(written), err
}

// afterHandshake gives gRPC the state of a connection whose TLS handshake the [Listener] has already done.
type afterHandshake struct {
	credentials.TransportCredentials
}

func (a afterHandshake) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if auth := conn.(*begunConn).auth; auth != nil {
		return conn, auth, nil
	}
	return a.TransportCredentials.ServerHandshake(conn)
}
