package client

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"

	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// DeleteRange deletes the keys in r in steps, using only the bounds of r. After each step it
// calls progress, if not nil, with the running total. If a router fails, it resumes on
// another. It is not atomic: keys written concurrently may or may not be deleted. It returns
// ErrRefused only if nothing was deleted.
func (c *Client) DeleteRange(ctx context.Context, r Range, progress func(deleted uint64)) (deleted uint64, err error) {
	if err := ctx.Err(); err != nil {
		return 0, explain(ctx, err) // nothing was sent
	}
	d := &deletion{watchdog: c.watchdog(), progress: progress, request: &kvpb.DeleteRangeRequest{Start: r.Start, End: r.End, Prefix: r.Prefix}}
	calls := session.New(rand.Uint64())
	for attempt := 0; ; attempt++ {
		before := d.since
		call := calls.Begin()
		d.request.Session = call.Stamp()
		err := d.run(ctx)
		call.End()
		if err == nil {
			return d.deleted, nil
		}
		if d.since != before {
			attempt = 0
		}
		failed := explain(ctx, err)
		d.ambiguous = d.ambiguous || failed.Kind != kvpb.Kind_KIND_REFUSED || ctx.Err() != nil
		// If a shard rejects the call as too old, start a new one. Deleting a key twice is harmless.
		old := failed.Reason == kvpb.Reason_REASON_SESSION_EXPIRED || failed.Reason == kvpb.Reason_REASON_CLOCK_SKEW
		if failed.nowMs != 0 {
			calls.SyncClock(failed.nowMs)
		}
		if !old && !resumable(failed) || !backOff(ctx, attempt, d.deadline(ctx)) {
			return d.deleted, d.finalError(failed)
		}
	}
}

// deletion is the state of a DeleteRange.
type deletion struct {
	*watchdog

	request   *kvpb.DeleteRangeRequest
	progress  func(uint64)
	deleted   uint64
	ambiguous bool // an unreported step may have been applied
}

// finalError returns the error for the caller. A refusal of the last attempt must not hide
// earlier steps.
func (d *deletion) finalError(failed *Error) *Error {
	if failed.Kind == kvpb.Kind_KIND_REFUSED && (d.ambiguous || d.deleted > 0) {
		failed.Kind = kvpb.Kind_KIND_UNKNOWN
		if failed.Reason == kvpb.Reason_REASON_DEADLINE {
			failed.Reason = kvpb.Reason_REASON_DEADLINE_PASSED
		}
	}
	return failed
}

// run reads progress from one router until the end or an error.
func (d *deletion) run(ctx context.Context) error {
	ctx, router, end := d.begin(ctx)
	defer end()
	stream, err := router.DeleteRange(ctx, d.request)
	if err != nil {
		return broken(ctx, err)
	}
	before := d.deleted
	for {
		step, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return broken(ctx, err)
		}
		d.progressed()
		d.deleted, d.request.PageToken = before+step.Deleted, step.NextPageToken
		if d.progress != nil {
			d.progress(d.deleted)
		}
	}
}
