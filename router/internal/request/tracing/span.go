package tracing

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Header is the name of the HTTP header and of the gRPC metadata that continue a trace.
const Header = "traceparent"

// Span is the router's span of one call. It is immutable and holds no references to its child spans. So any goroutine
// may add child spans, even after End, and a long call takes no more memory than a short call.
type Span struct {
	tracer     *Tracer
	trace      trace.TraceID
	id, parent trace.SpanID
	name       string
	began      time.Time
}

// Attempt is one request to a store.
type Attempt struct {
	Request string // the name of the request's kind
	Number  int    // counts the request's attempts from 1
	Shard   ident.ShardID
	Store   ident.StoreID
	// Queued is when this attempt started waiting to be sent. For the first attempt, that is the start of the
	// request. For a retry, it is the end of the previous attempt.
	Queued, Sent, Ended time.Time
	// InStore is how long the attempt took inside the store, as the store reports it.
	InStore time.Duration
	// Failure names the reason why the attempt has failed. It is empty after a success.
	Failure string
}

// Start continues a client's trace with a new span. It returns nil unless the traceparent header is valid and marks
// the trace as sampled. The span's name must not come from the client, which could otherwise make spans arbitrarily
// large.
func (t *Tracer) Start(traceparent, name string) *Span {
	if t == nil || traceparent == "" {
		return nil
	}
	extracted := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{Header: traceparent})
	parent := trace.SpanContextFromContext(extracted)
	if !parent.IsSampled() {
		return nil
	}
	return &Span{tracer: t, trace: parent.TraceID(), id: newID(), parent: parent.SpanID(), name: name, began: time.Now()}
}

type spanKey struct{}

// With returns a context that carries the span.
func With(ctx context.Context, s *Span) context.Context {
	if s == nil {
		return ctx
	}
	return context.WithValue(ctx, spanKey{}, s)
}

// From returns the span of a context, or nil.
func (t *Tracer) From(ctx context.Context) *Span {
	if t == nil {
		return nil
	}
	s, _ := ctx.Value(spanKey{}).(*Span)
	return s
}

// AddAttempt adds two child spans: one for the wait before the attempt, and one for the attempt itself.
func (s *Span) AddAttempt(a Attempt) {
	if s == nil {
		return
	}
	s.tracer.enqueue(record{
		kind: queueSpan, trace: s.trace, id: newID(), parent: s.id, operation: a.Request, began: a.Queued, ended: a.Sent,
	})
	s.tracer.enqueue(record{
		kind: attemptSpan, trace: s.trace, id: newID(), parent: s.id, operation: a.Request, began: a.Sent, ended: a.Ended,
		failure: a.Failure, number: a.Number, shard: a.Shard, store: a.Store, inStore: a.InStore,
	})
}

// End ends the span. The argument names the reason or status with which the call has failed, and is empty after a
// success.
func (s *Span) End(failure string) {
	if s == nil {
		return
	}
	s.tracer.enqueue(record{
		kind: callSpan, trace: s.trace, id: s.id, parent: s.parent, operation: s.name, began: s.began, ended: time.Now(), failure: failure,
	})
}

// newID returns a random span ID. It never returns 0, which is an invalid ID.
func newID() trace.SpanID {
	var id trace.SpanID
	binary.BigEndian.PutUint64(id[:], max(1, rand.Uint64()))
	return id
}

// FailureOf returns the name of the error's reason, or "" if d is nil. It leaves out the error's message, which may
// quote a key.
func FailureOf(d *kvpb.ErrorDetail) string {
	if d == nil {
		return ""
	}
	return kvpb.RowOf(d.Reason).Name()
}
