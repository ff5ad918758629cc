package pd

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/pd/client"
)

// The calls of stores and routers share a port with the admin API, so the caller's certificate is checked for each
// call. The check must come before a call is forwarded, because the forwarded call uses this driver's certificate.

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

// checkInternal refuses a call that is only for stores and routers if the caller lacks a node certificate. It
// answers Unavailable, like a failed handshake. A permanent refusal would stop the stores and routers that still
// serve with their former certificates.
func (s *Server) checkInternal(ctx context.Context, method string) error {
	if client.AudienceOf(method) != client.ForProcesses || s.config.TLS.AdmitsAsNode(tlsconfig.PeerFrom(ctx)) {
		return nil
	}
	return s.refuse(principal{Origin: s.originOf(ctx), method: method}, status.Errorf(codes.Unavailable, "this call needs a node certificate (common name %s): "+
		"issue one with miructl certs issue node, and restart the caller with it", tlsconfig.NodeName))
}
