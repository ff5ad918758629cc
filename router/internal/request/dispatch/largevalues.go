package dispatch

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// largeValueLimiter bounds the bytes of large values being fetched. If hundreds of clients
// fetched them at once, routers and stores would have to drop most responses and fetch them
// again.
//
// Only the store knows a value's size. Under load a get therefore first asks for at most
// LargeValueBytes, and receives only the length of a larger value.
type largeValueLimiter struct {
	window *budget.Window
	unread *budget.Budget // the memory budget for responses that clients have not read
}

// valueLimit returns the largest value that an attempt may fetch, or 0 for no limit.
func (f *flight) valueLimit() uint32 {
	if f.releaseMemory != nil || !f.getsString() || f.dispatcher.Inflight() <= fewRequests {
		return 0
	}
	return LargeValueBytes
}

// getsString reports whether the request is a plain get, as opposed to an op on a collection. The size of an op's
// reply is unknown until the reply is built, so only the store's own memory budget limits such replies.
func (f *flight) getsString() bool { return f.req.GetGet() != nil && len(f.req.GetGet().Op) == 0 }

// valueOmitted reports whether the value exceeded the attempt's valueLimit.
func (f *flight) valueOmitted(r *kvpb.Response) bool {
	got := r.GetGet()
	return got != nil && got.Length > uint64(len(got.Value)) && !f.req.GetGet().OmitValue
}

// reserve waits for memory for a value and then repeats the get.
func (f *flight) reserve(length uint64) {
	f.attempts.LastErr = f.detail(kvpb.Reason_REASON_BUSY, "the value has %d KiB, and is queued behind other large values: read fewer at once", length>>10)
	large := f.dispatcher.largeValues
	f.releaseMemory = large.window.Enter(f.ctx, int64(length), 1, f.deadline)
	if f.releaseMemory == nil && f.ctx.Err() == nil {
		f.fail(f.attempts.LastErr)
		return
	}
	if large.unread.Scarce() {
		ctx, cancel := context.WithTimeout(f.ctx, time.Until(f.deadline)/2)
		large.unread.AwaitRoom(ctx, int(length)) // Continue even if this wait times out, because the response may still fit.
		cancel()
	}
	f.attempts.Repeat()
	f.attempt()
}

// unreserve frees the memory that is reserved for a large value or write. It is called before a backoff and when the
// flight ends.
func (f *flight) unreserve() {
	if f.releaseMemory != nil {
		f.releaseMemory()
		f.releaseMemory = nil
	}
}
