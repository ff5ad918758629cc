package pd

import (
	"context"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/pd/client"
)

// Stores and routers call the driver on the same port as administrators do. So the driver checks for a node
// certificate at each call, not at the TLS handshake. It must check before it forwards a call, because the leader
// sees only the forwarding driver's certificate.

func (s *Server) internalUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if err := s.checkInternal(ctx, info.FullMethod); err != nil {
		return nil, err
	}
	return handle(ctx, req)
}

func (s *Server) internalStream(srv any, in grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if err := s.checkInternal(in.Context(), info.FullMethod); err != nil {
		return err
	}
	return handle(srv, in)
}

// checkInternal guards the calls that only stores and routers may make. If a CA is configured, the caller needs a
// valid certificate. With --tls-require-role, it needs a node certificate.
//
// A refusal has the gRPC code Unavailable, so the caller keeps running and retries. That gives an administrator time
// to install the certificate. A permanent error would make the caller exit.
func (s *Server) checkInternal(ctx context.Context, method string) error {
	if client.AudienceOf(method) != client.ForProcesses || s.config.TLS.AdmitsAsNode(tlsconfig.PeerFrom(ctx)) {
		return nil
	}
	const remedy = "issue one with miructl certs issue node, and restart the caller with it"
	s.noteUnverifiedRouter(ctx, method, remedy)
	refusal := client.Untrusted.Err("this call needs a node certificate (common name " + tlsconfig.NodeName + "): " + remedy)
	return s.refuse(principal{Origin: s.originOf(ctx), method: method}, refusal)
}
