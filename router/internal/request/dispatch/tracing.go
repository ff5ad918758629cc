package dispatch

import (
	"errors"
	"time"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/tracing"
	"github.com/miruvor/miruvor/shard/request"
)

type flightTrace struct {
	span   *tracing.Span
	queued time.Time // when the wait for the next attempt began
}

// beginTrace starts tracing the request if f.ctx carries a tracing span. Call it before replacing f.ctx, or the span
// is lost.
func (f *flight) beginTrace() {
	if span := f.dispatcher.tracer.From(f.ctx); span != nil {
		f.trace = &flightTrace{span: span, queued: f.began}
	}
}

// traceSent adds an attempt to the request's trace. It is for attempts that were sent to a store, whether or not a
// response came.
func (f *flight) traceSent(c *callstream.Call) {
	if f.trace == nil {
		return
	}
	a := tracing.Attempt{Sent: c.SentAt, Ended: time.Now(), InStore: f.took}
	switch {
	case c.Fate == callstream.Answered:
		a.Ended = c.AnsweredAt
		a.Failure = tracing.FailureOf(c.Response.GetError())
	case errors.Is(c.Cause, callstream.ErrDeadline):
		a.Failure = kvpb.RowOf(kvpb.Reason_REASON_DEADLINE).Name()
	default:
		a.Failure = kvpb.RowOf(kvpb.Reason_REASON_CONNECTION_LOST).Name()
	}
	f.traceAttempt(a)
}

// traceUnsent records an attempt that never left the router.
func (f *flight) traceUnsent() {
	if f.trace == nil {
		return
	}
	now := time.Now()
	f.traceAttempt(tracing.Attempt{Sent: now, Ended: now, Failure: "NOT_SENT"})
}

func (f *flight) traceAttempt(a tracing.Attempt) {
	a.Request, a.Number = request.Name(f.req), f.attempts.Count
	a.Shard, a.Store = f.attempts.Route.Shard, f.attempts.Store
	a.Queued = f.trace.queued
	f.trace.queued = a.Ended
	f.trace.span.AddAttempt(a)
}
