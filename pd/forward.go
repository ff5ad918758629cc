package pd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A driver that does not lead forwards calls to the leader, so a client may call any driver. If the client can follow
// a redirect, the driver answers with the leader's address instead. That is more robust, because a forwarded stream
// breaks when either driver fails.

// forwarder passes gRPC calls on to the leading driver while this driver does not lead.
type forwarder struct {
	server      *Server
	credentials credentials.TransportCredentials

	mu   sync.Mutex
	addr string // the leader's address; empty if it is unknown or this driver leads
	conn *grpc.ClientConn
}

// setLeader records the leader's address and ends calls to the former leader.
func (f *forwarder) setLeader(addr string) {
	if addr == f.server.Addr() {
		addr = ""
	}
	var former *grpc.ClientConn
	f.mu.Lock()
	if addr != f.addr {
		former, f.addr, f.conn = f.conn, addr, nil
	}
	f.mu.Unlock()
	if former != nil {
		_ = former.Close() // This can take seconds if the former leader is cut off.
	}
}

// leader returns the connection to the leader, or nil if no other driver leads.
func (f *forwarder) leader() (*grpc.ClientConn, error) {
	if f.server.withoutQuorum() {
		return nil, nil // Without a quorum, the last known leader no longer leads, and a call to it would only time out.
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.addr == "" || f.conn != nil {
		return f.conn, nil
	}
	conn, err := dial.GRPC("passthrough:///"+f.addr,
		grpc.WithTransportCredentials(f.credentials),
		f.server.config.Dial.Option(),
		dial.Reconnect(50*time.Millisecond, 2*time.Second),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes), grpc.MaxCallSendMsgSize(maxMessageBytes)))
	if err != nil {
		return nil, fmt.Errorf("connect to the leading placement driver at %s: %w", f.addr, err)
	}
	f.conn = conn
	return conn, nil
}

// target returns the connection on which to forward a call. The connection is nil if this driver handles the call
// itself.
func (f *forwarder) target(ctx context.Context, method string) (context.Context, *grpc.ClientConn, error) {
	if !needsLeader(method) || f.server.leading() != nil {
		return ctx, nil, nil
	}
	incoming, _ := metadata.FromIncomingContext(ctx)
	if len(incoming.Get(client.FollowsLeader)) > 0 || len(incoming.Get(client.ForwardedByKey)) > 0 {
		return ctx, nil, nil
	}
	conn, err := f.leader()
	ctx = f.server.originOf(ctx).Forwarded(ctx, f.server.config.Name)
	return client.CallerOf(ctx).Outgoing(ctx), conn, err
}

func needsLeader(method string) bool {
	service, name, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	return service == pdpb.Placement_ServiceDesc.ServiceName || service == pdpb.Access_ServiceDesc.ServiceName ||
		(service == pdpb.PD_ServiceDesc.ServiceName && name != "Discover")
}

func (f *forwarder) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	out, conn, err := f.target(ctx, info.FullMethod)
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	if conn == nil {
		return handle(ctx, req)
	}
	_, newResponse, err := client.Messages(info.FullMethod)
	if err != nil {
		return nil, err
	}
	resp := newResponse()
	if err := conn.Invoke(out, info.FullMethod, req, resp); err != nil {
		return nil, f.failure(ctx, err)
	}
	return resp, nil
}

func (f *forwarder) stream(srv any, in grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	ctx, conn, err := f.target(in.Context(), info.FullMethod)
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	if conn == nil {
		return handle(srv, in)
	}
	newRequest, newResponse, err := client.Messages(info.FullMethod)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	out, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, info.FullMethod)
	if err != nil {
		return f.failure(in.Context(), err)
	}
	go pass(in, out, newRequest, cancel)
	for {
		m := newResponse()
		if err := out.RecvMsg(m); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return f.failure(in.Context(), err)
		}
		if err := in.SendMsg(m); err != nil {
			return err
		}
	}
}

// The function "pass" copies messages from a client's stream to the stream to the leader. When the client's stream
// ends or fails, it closes or cancels the leader's stream. It does not report send errors, because the goroutine that
// receives from the leader reports the failure.
func pass(in grpc.ServerStream, out grpc.ClientStream, newRequest func() proto.Message, cancel func()) {
	for {
		m := newRequest()
		switch err := in.RecvMsg(m); {
		case errors.Is(err, io.EOF):
			_ = out.CloseSend()
			return
		case err != nil:
			cancel()
			return
		}
		if out.SendMsg(m) != nil {
			return
		}
	}
}

// failure translates the error of a call that was forwarded to the leader. When the leader changes, the forwarder
// closes its connection, which cancels the calls in flight. Such a cancellation becomes a "not leader" error. Other
// errors are returned unchanged.
func (f *forwarder) failure(ctx context.Context, err error) error {
	if status.Code(err) == codes.Canceled && ctx.Err() == nil {
		return f.server.notLeader()
	}
	return err
}
