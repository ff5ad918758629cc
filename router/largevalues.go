package router

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// largeValueLimiter bounds the bytes of large values being fetched. If hundreds of clients
// fetched them at once, routers and stores would have to drop most responses and fetch them
// again.
//
// Only the store knows a value's size. Under load a get therefore first asks for at most
// ordinaryBytes, and receives only the length of a larger value.
type largeValueLimiter struct {
	memory *semaphore.Weighted
	// unsent holds the responses that gRPC clients have not read.
	unsent *budget.Budget
	// stalled is the part of unsent for which a wait has already timed out.
	stalled atomic.Int64
}

const (
	// ordinaryBytes is the largest value that needs no reservation.
	ordinaryBytes = 256 << 10
	// maxLargeBytes bounds the reservations. It is enough to fill the network and small enough to
	// stay in caches.
	maxLargeBytes = 16 << 20
	// With up to fewRequests in flight, no get needs a reservation.
	fewRequests = 32
	// drainTimeout bounds the wait for clients to read their responses. A client that never reads
	// causes this wait only once.
	drainTimeout = time.Second
	// reservationTimeout frees a reservation whose store does not respond: its disk may hang, and
	// a deadline can be minutes away.
	reservationTimeout = 3 * time.Second
)

func newLargeValueLimiter(unsent *budget.Budget) *largeValueLimiter {
	return &largeValueLimiter{memory: semaphore.NewWeighted(maxLargeBytes), unsent: unsent}
}

// acquire reserves memory in FIFO order. On success the caller must call done.
func (g *largeValueLimiter) acquire(ctx context.Context, bytes int64) (done func(), err error) {
	if err := g.memory.Acquire(ctx, bytes); err != nil {
		return nil, err
	}
	if err := g.waitForDrain(ctx); err != nil {
		g.memory.Release(bytes)
		return nil, err
	}
	release := sync.OnceFunc(func() { g.memory.Release(bytes) })
	late := time.AfterFunc(reservationTimeout, release)
	return func() {
		late.Stop()
		release()
	}, nil
}

// waitForDrain waits for clients to read their responses.
func (g *largeValueLimiter) waitForDrain(ctx context.Context) error {
	for end := time.Now().Add(drainTimeout); g.congested(); {
		if !time.Now().Before(end) {
			g.stalled.Store(g.unsent.Used())
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(firstPause):
		}
	}
	return nil
}

// congested reports whether more than half of the budget is unsent, not counting stalled
// bytes.
func (g *largeValueLimiter) congested() bool {
	unsent, forsaken := g.unsent.Used(), g.stalled.Load()
	if unsent < forsaken {
		g.stalled.CompareAndSwap(forsaken, unsent)
		forsaken = unsent
	}
	return unsent-forsaken > (g.unsent.Max-forsaken)/2
}

// valueLimit returns the largest value that an attempt may fetch, or 0 for no limit.
func (f *flight) valueLimit() uint32 {
	if f.releaseMemory != nil || f.request.GetGet() == nil || f.control.admission.requests.Load() <= fewRequests {
		return 0
	}
	return ordinaryBytes
}

// valueOmitted reports whether the value exceeded the attempt's valueLimit.
func (f *flight) valueOmitted(r *kvpb.Response) bool {
	got := r.GetGet()
	return got != nil && got.Length > uint64(len(got.Value)) && !f.request.GetGet().OmitValue
}

// reserve waits for memory for a value and then repeats the get.
func (f *flight) reserve(length uint64) {
	f.lastErr = f.detail(kvpb.Reason_REASON_BUSY, "the value has %d KiB, and is queued behind other large values: read fewer at once", length>>10)
	ctx, cancel := context.WithDeadline(f.ctx, f.deadline)
	defer cancel()
	if done, err := f.control.large.acquire(ctx, int64(min(length, maxLargeBytes))); err == nil {
		f.releaseMemory = done
	}
	if stale(f.request) {
		f.hintedStore = f.store // another replica may be too old
	}
	f.attempt()
}

// unreserve frees the reservation before a backoff or when the flight ends.
func (f *flight) unreserve() {
	if f.releaseMemory != nil {
		f.releaseMemory()
		f.releaseMemory = nil
	}
}
