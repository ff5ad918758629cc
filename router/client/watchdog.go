package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// watchdog decides when a scan or range deletion is retried, and when it gives up. Such a call has no time limit as
// long as it makes progress.
type watchdog struct {
	client *Client
	since  time.Time   // when the call last made progress
	router *endpoint   // the router that the last attempt used
	token  *token      // the authentication token that the last attempt sent
	heard  atomic.Bool // set if the call has made progress since the last health check
}

func (c *Client) watchdog() *watchdog { return &watchdog{client: c, since: time.Now()} }

func (p *watchdog) progressed() {
	p.since = time.Now()
	p.heard.Store(true)
}

// deadline returns the time at which the call gives up unless it makes further progress.
func (p *watchdog) deadline(ctx context.Context) time.Time {
	until := p.since.Add(p.client.options.Timeout)
	if at, ok := ctx.Deadline(); ok && at.Before(until) {
		return at
	}
	return until
}

// try runs the call once, preferably on a different router than last time. It cancels the call if the router becomes
// unresponsive, because gRPC would take too long to detect that.
func (p *watchdog) try(ctx context.Context, call func(context.Context, kvpb.KVClient) error) error {
	e := p.client.pick(p.router)
	p.router = e
	p.token = p.client.tokens.current.Load()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	channel, err := e.conn.Acquire(ctx)
	if err != nil {
		return err
	}
	alive := healthCheck(e.conn, channel)
	go func() { cancel(callstream.WatchHealth(ctx, alive, &p.heard, func() bool { return true })) }()
	err = call(ctx, kvpb.NewKVClient(channel))
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, callstream.ErrStill) {
		return status.Error(codes.Unavailable, cause.Error())
	}
	return err
}

// attemptFailed converts the gRPC error of the last attempt to an *Error. If the router has refused the token, it also
// fetches a new token.
func (p *watchdog) attemptFailed(ctx context.Context, err error) *Error {
	failed := explain(ctx, err)
	p.client.tokens.replaceRefused(ctx, failed, p.token, p.deadline(ctx))
	return failed
}

// mayResume reports whether a failed call may be tried again. Before returning true, it sleeps for the backoff.
func (p *watchdog) mayResume(ctx context.Context, failed *Error, attempt int) bool {
	return resumable(failed) && backOff(ctx, attempt, p.deadline(ctx))
}

func explain(ctx context.Context, err error) *Error {
	if d := kvpb.DetailOf(err); d != nil {
		return fromDetail(d)
	}
	cause := ctx.Err()
	if at, ok := ctx.Deadline(); cause == nil && ok && !time.Now().Before(at) {
		cause = context.DeadlineExceeded // gRPC can end the call before the context's timer has fired
	}
	if cause != nil {
		return failure(cause, kvpb.Reason_REASON_DEADLINE, "the context ended during the call: %v", cause)
	}
	if status.Code(err) == codes.Unimplemented {
		return failure(err, kvpb.Reason_REASON_UNIMPLEMENTED, "the server is not a router, or too old for this call: see miructl cluster status")
	}
	if status.Code(err) == codes.Unavailable {
		return failure(err, kvpb.Reason_REASON_CONNECTION_LOST, "the stream broke: %s", status.Convert(err).Message())
	}
	return failure(err, kvpb.Reason_REASON_UNSPECIFIED, "the stream broke: %s", status.Convert(err).Message())
}

// closedClient returns the error for a call made after Client.Close. This error says that the call had no effect.
// gRPC's own error would suggest that the outcome is unknown.
func closedClient() *Error {
	return failure(callstream.ErrClosed, kvpb.Reason_REASON_SHUTTING_DOWN, "the client is closed")
}

func resumable(e *Error) bool {
	return retryable(e, false, false) || (e.Reason == kvpb.Reason_REASON_EPOCH_STALE && e.Kind == kvpb.Kind_KIND_REFUSED)
}
