package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/backoff"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/proto/kvpb"
)

const (
	firstPause = 2 * time.Millisecond
	maxPause   = 100 * time.Millisecond
)

// do sends a request with all its retries, and records it as one tracing span.
func (c *Client) do(ctx context.Context, r *kvpb.Request, write bool) (*kvpb.Response, error) {
	span := startRequestSpan(ctx, r)
	defer span.end()
	r.Traceparent = span.traceparent
	response, err := c.tryRouters(ctx, r, write)
	span.fail(err)
	return response, err
}

// tryRouters sends a request to one router after another. It stops at a response, at a permanent error, or at the
// deadline. Unless Options.NoSession is set, all attempts at a write carry the same ID, so the shard applies the
// write only once.
//
// If one attempt has an unknown outcome and the later ones are refused before they run, tryRouters reports the
// unknown outcome.
func (c *Client) tryRouters(ctx context.Context, r *kvpb.Request, write bool) (*kvpb.Response, error) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(c.options.Timeout)
	}
	large := write && r.SizeVT() > budget.FreeBytes
	if large {
		leave, refused := c.enterWindow(ctx, r.SizeVT(), deadline)
		if refused != nil {
			return nil, refused
		}
		defer leave()
	}
	var sending *session.Write
	if write && c.session != nil {
		sending = c.session.Begin()
		defer sending.End()
	}
	var ambiguousErr *Error
	for attempt := 0; ; attempt++ {
		if sending != nil {
			r.Session = sending.Stamp()
		}
		router := c.pick(nil)
		token := router.streamToken.Load()
		answer, failed := router.attempt(ctx, r, write, deadline)
		if failed == nil {
			if ambiguousErr != nil {
				ambiguousErr.overrideRefusals(answer)
			}
			return answer, nil
		}
		c.syncClock(failed)
		c.tokens.replaceRefused(ctx, failed, token, deadline)
		switch {
		case failed.Kind == kvpb.Kind_KIND_UNKNOWN:
			ambiguousErr = failed
		case failed.Reason.IsOutcome(), failed.WrongType:
			// The shard has executed the write, and this error is the result. So forget any "unknown outcome" error
			// from an earlier attempt.
			ambiguousErr = nil
		case failed.Reason == kvpb.Reason_REASON_CLOCK_SKEW && sending != nil && ambiguousErr == nil:
			sending.Restamp(failed.nowMs)
		}
		pause := pauseAfter(attempt)
		if large && failed.Reason == kvpb.Reason_REASON_BUSY {
			pause *= largePauseFactor
		}
		if !retryable(failed, write, sending != nil) || !sleep(ctx, pause, deadline) {
			if ambiguousErr != nil {
				failed = ambiguousErr
			}
			failed.cause = errors.Join(failed.cause, ctx.Err())
			return nil, failed
		}
	}
}

// syncClock corrects the clock from which c.session takes the timestamps of writes. A store refuses a write whose
// timestamp is too old, and puts its own time into the error. Without the correction, all writes of a client with a
// slow clock would keep failing.
func (c *Client) syncClock(e *Error) {
	if e.nowMs != 0 && c.session != nil {
		c.session.SyncClock(e.nowMs)
	}
}

// retryable reports whether a retry is safe and may succeed. A retry is safe if the failed attempt had no effect. It
// is also safe if inSession is true, because the shard then recognizes a repeated write and applies it only once.
func retryable(e *Error, write, inSession bool) bool {
	if e.cause != nil && (errors.Is(e.cause, context.Canceled) || errors.Is(e.cause, context.DeadlineExceeded) ||
		errors.Is(e.cause, callstream.ErrDeadline) || errors.Is(e.cause, callstream.ErrClosed)) {
		return false
	}
	switch e.Reason {
	case kvpb.Reason_REASON_SHUTTING_DOWN, kvpb.Reason_REASON_NOT_READY, kvpb.Reason_REASON_BUSY:
		return e.Kind == kvpb.Kind_KIND_REFUSED
	case kvpb.Reason_REASON_CLOCK_SKEW:
		return inSession
	case kvpb.Reason_REASON_UNAUTHENTICATED:
		return e.tokenReplaced
	case kvpb.Reason_REASON_CONNECTION_LOST, kvpb.Reason_REASON_LEADERSHIP_LOST:
		return !write || inSession
	}
	return false
}

// backOff sleeps before a retry. It returns false if the call is out of time.
func backOff(ctx context.Context, attempt int, deadline time.Time) bool {
	return sleep(ctx, pauseAfter(attempt), deadline)
}

func pauseAfter(attempt int) time.Duration {
	return backoff.Delay(firstPause, maxPause, attempt, rand.Uint64())
}

func sleep(ctx context.Context, pause time.Duration, deadline time.Time) bool {
	if time.Until(deadline) <= pause {
		return false
	}
	t := time.NewTimer(pause)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// waiter wakes the goroutine that waits for a call.
type waiter chan struct{}

// Settled wakes the waiting goroutine. The stream calls it when the call has a response or has failed.
func (w waiter) Settled(*callstream.Call) { w <- struct{}{} }

// attempt sends a request to this router once, and waits for the response.
func (e *endpoint) attempt(ctx context.Context, r *kvpb.Request, write bool, deadline time.Time) (*kvpb.Response, *Error) {
	settled := make(waiter, 1)
	call := &callstream.Call{Deadline: deadline, Owner: settled}
	call.Request.Call, call.Request.Session = r.Call, r.Session
	call.Request.Traceparent = r.Traceparent
	if err := ctx.Err(); err != nil {
		return nil, failure(err, kvpb.Reason_REASON_DEADLINE, "the context ended before the call was sent: %v", err)
	}
	if err := e.stream.Send(call); err != nil {
		return nil, e.unsent(err)
	}
	select {
	case <-settled:
	case <-ctx.Done():
		if !e.stream.Abandon(call, ctx.Err()) {
			<-settled // It is too late to abandon the call, because it is just completing. Wait for its result.
		}
	}
	return e.outcome(call, write)
}

func (e *endpoint) outcome(call *callstream.Call, write bool) (*kvpb.Response, *Error) {
	switch call.Fate {
	case callstream.Answered:
		if d := call.Response.GetError(); d != nil {
			return nil, fromDetail(d)
		}
		return call.Response, nil
	case callstream.Unsent:
		return nil, e.unsent(call.Cause)
	default:
		return nil, e.lost(call.Cause, write)
	}
}

// unsent returns the error for an attempt that certainly had no effect.
func (e *endpoint) unsent(cause error) *Error {
	switch {
	case errors.Is(cause, callstream.ErrBusy):
		return failure(cause, kvpb.Reason_REASON_BUSY, "too many calls are in flight to router %s", e.addr)
	case errors.Is(cause, callstream.ErrTooLarge):
		return failure(cause, kvpb.Reason_REASON_TOO_LARGE, "the call has more than %d MiB, the message size limit", callstream.MaxMessageBytes>>20)
	case errors.Is(cause, callstream.ErrDeadline), errors.Is(cause, context.DeadlineExceeded), errors.Is(cause, context.Canceled):
		return failure(contextError(cause), kvpb.Reason_REASON_DEADLINE, "the call was not sent in time: %v", cause)
	}
	return failure(cause, kvpb.Reason_REASON_SHUTTING_DOWN, "router %s is unavailable: %v", e.addr, cause)
}

// lost returns the error for an attempt that may have taken effect.
func (e *endpoint) lost(cause error, write bool) *Error {
	late := errors.Is(cause, callstream.ErrDeadline) || errors.Is(cause, context.DeadlineExceeded) || errors.Is(cause, context.Canceled)
	switch {
	case late && write:
		return failure(contextError(cause), kvpb.Reason_REASON_DEADLINE_PASSED, "router %s had not answered in time: %v", e.addr, cause)
	case late:
		return failure(contextError(cause), kvpb.Reason_REASON_DEADLINE, "router %s had not answered in time: %v", e.addr, cause)
	}
	return failure(cause, kvpb.Reason_REASON_CONNECTION_LOST, "the connection to router %s broke: %v", e.addr, cause)
}

// contextError makes the stream's own deadline error match context.DeadlineExceeded. The caller then sees the same
// error whether the stream's timer or the context's timer fired first.
func contextError(cause error) error {
	if errors.Is(cause, callstream.ErrDeadline) {
		return errors.Join(cause, context.DeadlineExceeded)
	}
	return cause
}
