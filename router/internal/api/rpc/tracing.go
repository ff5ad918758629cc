package rpc

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/tracing"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/request"
)

// tracingOptions returns the interceptors for tracing. They run after the check of credentials, so callers without
// valid credentials cause no spans.
func (s *service) tracingOptions() []grpc.ServerOption {
	if s.config.Tracer == nil {
		return nil
	}
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(s.traceUnary), grpc.ChainStreamInterceptor(s.traceStream)}
}

func (s *service) traceUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	span := s.startCallSpan(ctx, info.FullMethod)
	response, err := handle(tracing.With(ctx, span), req)
	endCallSpan(span, err)
	return response, err
}

// traceStream traces scans and range deletions. It skips watches, which never end, and KV.Stream, whose requests each
// have their own span.
func (s *service) traceStream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if info.IsClientStream || plainkeys.KVMethod(info.FullMethod) == kvpb.KV_Watch_FullMethodName {
		return handle(srv, stream)
	}
	span := s.startCallSpan(stream.Context(), info.FullMethod)
	err := handle(srv, tracedStream{stream, tracing.With(stream.Context(), span)})
	endCallSpan(span, err)
	return err
}

type tracedStream struct {
	grpc.ServerStream

	ctx context.Context
}

func (s tracedStream) Context() context.Context { return s.ctx }

// startCallSpan starts the tracing span of a gRPC call. It returns nil unless the call belongs to the KV service and
// is sampled.
func (s *service) startCallSpan(ctx context.Context, fullMethod string) *tracing.Span {
	method, isKV := strings.CutPrefix(plainkeys.KVMethod(fullMethod), "/"+kvpb.KV_ServiceDesc.ServiceName+"/")
	parents := metadata.ValueFromIncomingContext(ctx, tracing.Header)
	if !isKV || len(parents) != 1 {
		return nil
	}
	return s.config.Tracer.Start(parents[0], actionOf(method))
}

func endCallSpan(span *tracing.Span, err error) {
	if span == nil || err == nil {
		span.End("")
		return
	}
	if d := kvpb.DetailOf(err); d != nil {
		span.End(tracing.FailureOf(d))
		return
	}
	span.End(status.Code(err).String())
}

// startRequestSpan starts the tracing span of one request on KV.Stream. It returns nil unless the request is sampled
// and valid, and its caller is authenticated.
func (s *service) startRequestSpan(ctx context.Context, req *kvpb.Request) *tracing.Span {
	if s.config.Tracer == nil || req.Traceparent == "" || request.Check(req) != nil || guard.From(ctx).Err() != nil {
		return nil
	}
	return s.config.Tracer.Start(req.Traceparent, request.Name(req))
}
