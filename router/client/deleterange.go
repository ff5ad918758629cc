package client

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"

	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// DeletePrefix deletes all keys with the given prefix. It refuses an empty prefix, so that an unset variable cannot
// delete everything.
//
// The deletion runs in steps, so keys that are written meanwhile may survive. After each step, the optional callback
// gets the total so far. If a router fails, the deletion resumes on another. The error is ErrRefused only if nothing
// was deleted.
func (c *Client) DeletePrefix(ctx context.Context, prefix []byte, progress func(deleted uint64)) (deleted uint64, err error) {
	if len(prefix) == 0 {
		return 0, emptyBound()
	}
	return c.deleteRange(ctx, &kvpb.DeleteRangeRequest{Prefix: prefix}, progress)
}

// DeleteBetween is like [Client.DeletePrefix], but deletes the keys in the range [start, end). Neither bound may be
// empty.
func (c *Client) DeleteBetween(ctx context.Context, start, end []byte, progress func(deleted uint64)) (deleted uint64, err error) {
	if len(start) == 0 || len(end) == 0 {
		return 0, emptyBound()
	}
	return c.deleteRange(ctx, &kvpb.DeleteRangeRequest{Start: start, End: end}, progress)
}

// DeleteFrom is like [Client.DeletePrefix], but deletes the given key and all keys after it. The lowest possible key,
// []byte{0}, selects all keys.
func (c *Client) DeleteFrom(ctx context.Context, start []byte, progress func(deleted uint64)) (deleted uint64, err error) {
	if len(start) == 0 {
		return 0, emptyBound()
	}
	return c.deleteRange(ctx, &kvpb.DeleteRangeRequest{Start: start}, progress)
}

// DeleteRange is like [Client.DeletePrefix], but deletes the keys within the bounds of a [Range].
//
// Deprecated: Use [Client.DeletePrefix], [Client.DeleteBetween] or [Client.DeleteFrom]. DeleteRange refuses a Range
// without bounds, and one with After, Limit or Cut.
func (c *Client) DeleteRange(ctx context.Context, r Range, progress func(deleted uint64)) (deleted uint64, err error) {
	if len(r.After) > 0 || r.Limit > 0 || r.Cut != nil {
		return 0, invalid("DeleteRange takes no After, Limit or Cut: use DeleteBetween, or for a limit the DeleteRange of a transaction")
	}
	if len(r.Start)+len(r.End)+len(r.Prefix) == 0 {
		return 0, emptyBound()
	}
	return c.deleteRange(ctx, &kvpb.DeleteRangeRequest{Start: r.Start, End: r.End, Prefix: r.Prefix}, progress)
}

func emptyBound() error {
	return failure(nil, kvpb.Reason_REASON_INVALID_ARGUMENT,
		"the prefix or a bound of the deletion is empty: DeleteFrom needs no end, and the lowest start is []byte{0}")
}

func (c *Client) deleteRange(ctx context.Context, request *kvpb.DeleteRangeRequest, progress func(uint64)) (uint64, error) {
	span := startSpan(ctx, "delete_range")
	defer span.end()
	deleted, err := c.deleteInSteps(span.outgoing(ctx), request, progress)
	span.fail(err)
	return deleted, err
}

func (c *Client) deleteInSteps(ctx context.Context, request *kvpb.DeleteRangeRequest, progress func(uint64)) (uint64, error) {
	if err := ctx.Err(); err != nil {
		return 0, explain(ctx, err) // nothing was sent
	}
	d := &deletion{watchdog: c.watchdog(), progress: progress, request: request}
	calls := session.New(rand.Uint64())
	for attempt := 0; ; attempt++ {
		if c.closed.Load() {
			return d.deleted, d.finalError(closedClient())
		}
		before := d.since
		call := calls.Begin()
		d.request.Session = call.Stamp()
		err := d.try(ctx, d.run)
		call.End()
		if err == nil {
			return d.deleted, nil
		}
		if d.since != before {
			attempt = 0
		}
		failed := d.attemptFailed(ctx, err)
		d.ambiguous = d.ambiguous || failed.Kind != kvpb.Kind_KIND_REFUSED || ctx.Err() != nil
		// If a shard has rejected the request's timestamp, adopt the shard's time for later timestamps, and retry.
		// The retry may repeat some deletions, which is harmless.
		old := failed.Reason == kvpb.Reason_REASON_SESSION_EXPIRED || failed.Reason == kvpb.Reason_REASON_CLOCK_SKEW
		if failed.nowMs != 0 {
			calls.SyncClock(failed.nowMs)
		}
		if (!old && !resumable(failed)) || !backOff(ctx, attempt, d.deadline(ctx)) {
			return d.deleted, d.finalError(failed)
		}
	}
}

// deletion holds the progress of one range deletion across its retries.
type deletion struct {
	*watchdog

	request   *kvpb.DeleteRangeRequest
	progress  func(uint64)
	deleted   uint64
	ambiguous bool // set if a failed attempt may have deleted keys without reporting them
}

// finalError returns the error with which a range deletion ends. If keys may already have been deleted, it changes a
// refusal into an unknown outcome. A refusal would wrongly tell the caller that nothing was deleted.
func (d *deletion) finalError(failed *Error) *Error {
	if failed.Kind == kvpb.Kind_KIND_REFUSED && (d.ambiguous || d.deleted > 0) {
		failed.Kind = kvpb.Kind_KIND_UNKNOWN
		if failed.Reason == kvpb.Reason_REASON_DEADLINE {
			failed.Reason = kvpb.Reason_REASON_DEADLINE_PASSED
		}
	}
	return failed
}

// run sends the deletion to one router, and reads its progress until the deletion is complete or fails.
func (d *deletion) run(ctx context.Context, router kvpb.KVClient) error {
	stream, err := router.DeleteRange(ctx, d.request)
	if err != nil {
		return err
	}
	before := d.deleted
	for {
		step, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		d.progressed()
		d.deleted = before + step.Deleted
		d.request.PageToken = step.NextPageToken
		if d.progress != nil {
			d.progress(d.deleted)
		}
	}
}
