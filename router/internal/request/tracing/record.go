package tracing

import (
	"time"

	"go.opentelemetry.io/otel/trace"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/miruvor/miruvor/internal/ident"
)

// record is a span that has ended. None of its strings comes from a client, so a client cannot make a record large.
type record struct {
	kind         spanKind
	trace        trace.TraceID
	id, parent   trace.SpanID
	operation    string
	failure      string
	began, ended time.Time

	// Only the span of an attempt has the following fields.
	number  int
	shard   ident.ShardID
	store   ident.StoreID
	inStore time.Duration
}

type spanKind uint8

const (
	callSpan spanKind = iota
	queueSpan
	attemptSpan
)

func encode(router *resourcepb.Resource, batch []record) []*tracepb.ResourceSpans {
	spans := make([]*tracepb.Span, len(batch))
	for i := range batch {
		spans[i] = batch[i].encode()
	}
	return []*tracepb.ResourceSpans{{
		Resource:   router,
		ScopeSpans: []*tracepb.ScopeSpans{{Scope: &commonpb.InstrumentationScope{Name: "miruvor"}, Spans: spans}},
	}}
}

func (r *record) encode() *tracepb.Span {
	s := &tracepb.Span{
		TraceId: r.trace[:], SpanId: r.id[:], ParentSpanId: r.parent[:], Flags: uint32(trace.FlagsSampled),
		StartTimeUnixNano: uint64(r.began.UnixNano()), EndTimeUnixNano: uint64(r.began.UnixNano() + int64(max(0, r.ended.Sub(r.began)))),
		Attributes: []*commonpb.KeyValue{text("db.system.name", "miruvor"), text("db.operation.name", r.operation)},
	}
	switch r.kind {
	case callSpan:
		s.Name, s.Kind = r.operation, tracepb.Span_SPAN_KIND_SERVER
	case queueSpan:
		s.Name, s.Kind = "queue", tracepb.Span_SPAN_KIND_INTERNAL
	case attemptSpan:
		s.Name, s.Kind = "attempt", tracepb.Span_SPAN_KIND_CLIENT
		s.Attributes = append(s.Attributes,
			integer("miruvor.attempt", int64(r.number)), integer("miruvor.shard", int64(r.shard)),
			integer("miruvor.store", int64(r.store)), integer("miruvor.store_time_us", r.inStore.Microseconds()))
	}
	if r.failure != "" {
		s.Attributes = append(s.Attributes, text("error.type", r.failure))
		s.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: r.failure}
	}
	return s
}

func text(key, value string) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: value}}}
}

func integer(key string, value int64) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_IntValue{IntValue: value}}}
}
