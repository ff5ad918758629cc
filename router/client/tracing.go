package client

import (
	"context"
	"errors"
	"reflect"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// span is the OpenTelemetry span of one call with all its attempts. The zero value does nothing.
type span struct {
	recording   trace.Span // nil unless the tracer provider records this span
	traceparent string     // the W3C traceparent header; empty unless the span is sampled
}

// hasProvider reports whether the application has set an OpenTelemetry tracer provider. If not, the client skips
// tracing, because even OpenTelemetry's placeholder provider allocates memory for each span. The placeholder can be
// recognized only by its type name.
func hasProvider() bool {
	return reflect.TypeOf(otel.GetTracerProvider()).String() != "*global.tracerProvider"
}

// startRequestSpan starts a span that is named after the kind of the request, such as put.
func startRequestSpan(ctx context.Context, r *kvpb.Request) span {
	if !hasProvider() {
		return span{}
	}
	m := r.ProtoReflect()
	return startSpan(ctx, string(m.WhichOneof(m.Descriptor().Oneofs().ByName("call")).Name()))
}

func startSpan(ctx context.Context, operation string) span {
	if !hasProvider() {
		return span{}
	}
	_, started := otel.Tracer("miruvor").Start(ctx, operation, trace.WithSpanKind(trace.SpanKindClient),
		trace.WithAttributes(attribute.String("db.system.name", "miruvor"), attribute.String("db.operation.name", operation)))
	if !started.IsRecording() {
		return span{}
	}
	s := span{recording: started}
	if c := started.SpanContext(); c.IsSampled() {
		s.traceparent = "00-" + c.TraceID().String() + "-" + c.SpanID().String() + "-" + c.TraceFlags().String()
	}
	return s
}

// outgoing adds the span's traceparent to the metadata of gRPC calls. It replaces any traceparent that the
// application has put there.
func (s span) outgoing(ctx context.Context) context.Context {
	if s.traceparent == "" {
		return ctx
	}
	md, ok := metadata.FromOutgoingContext(ctx) // returns a copy, which may be modified
	if !ok {
		md = metadata.MD{}
	}
	md.Set("traceparent", s.traceparent)
	return metadata.NewOutgoingContext(ctx, md)
}

// fail marks the span as failed, with the error's reason. It does nothing for a nil error. It leaves out the error's
// message, because that may quote a key.
func (s span) fail(err error) {
	if s.recording == nil {
		return
	}
	if e, ok := errors.AsType[*Error](err); ok {
		reason := kvpb.RowOf(e.Reason).Name()
		s.recording.SetAttributes(attribute.String("error.type", reason))
		s.recording.SetStatus(codes.Error, reason)
	}
}

func (s span) end() {
	if s.recording != nil {
		s.recording.End()
	}
}
