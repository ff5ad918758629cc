package dispatch

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// largeValueLimiter bounds the bytes of large values being fetched. If hundreds of clients fetched large values at
// once, routers and stores would exceed their memory budgets. They would have to drop most responses, and read the
// values again.
//
// Only the store knows a value's size. Under load a get therefore first asks for at most LargeValueBytes. For a
// larger value it receives only the length, reserves that much memory, and asks again.
type largeValueLimiter struct {
	window *budget.Window
	unread *budget.Budget // the memory budget for responses that clients have not read
}

// valueLimit returns the size of the largest value that the store may return for this get, or 0 for no limit. If the
// value exceeds the limit, the store omits it. The router then reserves memory and asks again.
func (f *flight) valueLimit() uint32 {
	if f.releaseMemory != nil || !f.getsString() || f.dispatcher.Inflight() <= fewRequests {
		return 0
	}
	return LargeValueBytes
}

// getsString reports whether the request is a plain get, as opposed to an op on a collection. The router can reserve
// memory in advance only for a plain get. The size of an op's reply is unknown until the reply is built, so only the
// store's own memory budget limits it.
func (f *flight) getsString() bool { return f.req.GetGet() != nil && len(f.req.GetGet().Op) == 0 }

// valueOmitted reports whether the store has left the value out of a get's response, because the value was larger
// than f.valueLimit allowed.
func (f *flight) valueOmitted(r *kvpb.Response) bool {
	got := r.GetGet()
	return got != nil && got.Length > uint64(len(got.Value)) && !f.req.GetGet().OmitValue
}

// reserve continues a get whose value the store has omitted as too large. It waits until memory for "length" bytes is
// reserved, and then sends the get again.
func (f *flight) reserve(length uint64) {
	f.attempts.LastErr = f.detail(kvpb.Reason_REASON_BUSY, "the value has %d KiB, and is queued behind other large values: read fewer at once", length>>10)
	large := f.dispatcher.largeValues
	f.releaseMemory = large.window.Enter(f.ctx, f.tenant, int64(length), 1, f.deadline)
	if f.releaseMemory == nil && f.ctx.Err() == nil {
		f.fail(f.attempts.LastErr)
		return
	}
	if large.unread.Scarce() {
		ctx, cancel := context.WithTimeout(f.ctx, time.Until(f.deadline)/2)
		// Wait for clients to read their pending responses, which frees memory for this one. Continue even after a
		// timeout, because enough memory may be free anyway.
		large.unread.AwaitRoom(ctx, int(length))
		cancel()
	}
	f.attempts.Repeat()
	f.attempt()
}

// unreserve frees the memory that is reserved for a large value or write. It is called before a backoff and when the
// request ends.
func (f *flight) unreserve() {
	if f.releaseMemory != nil {
		f.releaseMemory()
		f.releaseMemory = nil
	}
}
