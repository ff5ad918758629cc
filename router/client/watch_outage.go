package client

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// explainWatch converts the error that has ended a watch's stream to an *Error. Any error that is not a known refusal
// counts as a lost connection, whatever its gRPC code. That is because a watch has no normal end, and proxies use all
// sorts of codes when they close a stream.
func explainWatch(ctx context.Context, err error) *Error {
	switch code := status.Code(err); {
	case kvpb.DetailOf(err) != nil, ctx.Err() != nil:
		return explain(ctx, err)
	case errors.Is(err, callstream.ErrClosed):
		return closedClient()
	case code == codes.Unimplemented, code == codes.Unauthenticated, code == codes.PermissionDenied:
		return explain(ctx, err)
	}
	return failure(err, kvpb.Reason_REASON_CONNECTION_LOST, "the stream broke: %s", status.Convert(err).Message())
}

func (s *watcher) mayRetry(ctx context.Context, failed *Error) bool {
	switch {
	case ctx.Err() != nil:
		return false
	case errors.Is(failed, ErrHistoryGone):
		return s.request.WithState
	case !errors.Is(failed, ErrTemporary) && failed.Reason != kvpb.Reason_REASON_CONNECTION_LOST && !failed.tokenReplaced:
		return false
	}
	return s.established || time.Since(s.since) <= s.client.options.Timeout
}

// beginOutage logs that an established watch is interrupted, and yields EventInterrupted if Watch.ReportOutages is
// set. It does so only once for each outage. It returns false if the caller of Watch has stopped iterating.
func (s *watcher) beginOutage(failed *Error) bool {
	if !s.established || !s.interrupted.IsZero() {
		return true
	}
	s.interrupted, s.behind = time.Now(), true
	s.client.options.Log.Warn("a watch was interrupted, and reconnects", "router", s.router.addr, "cause", failed)
	return !s.reportOutages || s.yield(Event{Kind: EventInterrupted, Cause: failed}, nil)
}

// endOutage is called after each message that brings the watch up to date. It yields EventCaughtUp if the watch was
// behind and Watch.ReportOutages is set. It returns false if the caller of Watch has stopped iterating.
func (s *watcher) endOutage() bool {
	s.attempts = 0
	if !s.behind {
		return true
	}
	if !s.interrupted.IsZero() {
		s.client.options.Log.Info("a watch has caught up", "router", s.router.addr, "after", time.Since(s.interrupted).Round(time.Millisecond))
	}
	s.interrupted, s.behind = time.Time{}, false
	return !s.reportOutages || s.yield(Event{Kind: EventCaughtUp}, nil)
}

// watchPauseFactor multiplies the usual backoff when a watch reconnects. The resulting pauses of up to one second
// spread the load when thousands of watches fail together.
const watchPauseFactor = 10

// prepareRetry prepares the watch to reconnect, and waits for the backoff. It returns false if ctx has ended.
func (s *watcher) prepareRetry(ctx context.Context, failed *Error) bool {
	if errors.Is(failed, ErrHistoryGone) {
		s.request.ResumeToken = nil
	}
	for key, version := range s.repeats {
		s.recent = withNewest(s.recent, key, version)
	}
	s.recent, s.repeats = nil, s.recent
	wait := pauseAfter(s.attempts) * watchPauseFactor
	s.attempts++
	return sleep(ctx, wait, time.Now().Add(time.Hour))
}

func withNewest(versions map[string]uint64, key string, version uint64) map[string]uint64 {
	if versions == nil {
		versions = map[string]uint64{}
	}
	versions[key] = max(versions[key], version)
	return versions
}
