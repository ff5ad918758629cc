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

// greatValues has memory for values so long that those of a few hundred callers
// would fill it. They are fetched one behind the other as there is room: a router
// and stores that fetched them for all who ask at once would have to throw most of
// them away, and to fetch them again.
//
// Whether a value is one, only its store knows. Where many ask, a get is first for a
// value of at most ordinaryBytes, and is told the length of a longer one.
type greatValues struct {
	room *semaphore.Weighted
	// unsent holds the responses that gRPC clients have not read.
	unsent *budget.Budget
	// forsaken is how much of it others have waited for in vain.
	forsaken atomic.Int64
}

const (
	// ordinaryBytes is the length up to which a value comes at once.
	ordinaryBytes = 256 << 10
	// maxGreatBytes are on their way from stores at a time. It is enough for any
	// network between them, and little enough for caches to hold it.
	maxGreatBytes = 16 << 20
	// fewRequests under way may ask for whatever there is: one attempt is enough.
	fewRequests = 32
	// patience is for clients who have not taken what they asked for. It is had once
	// with those that never do.
	patience = time.Second
	// storePatience is for how long a store keeps room that others could use: its disk
	// may not answer, and requests may be allowed to wait for minutes.
	storePatience = 3 * time.Second
)

func newGreatValues(unsent *budget.Budget) *greatValues {
	return &greatValues{room: semaphore.NewWeighted(maxGreatBytes), unsent: unsent}
}

// enter waits until there is room, for those first who came first. Whoever gets it
// calls leave.
func (g *greatValues) enter(ctx context.Context, bytes int64) (leave func(), err error) {
	if err := g.room.Acquire(ctx, bytes); err != nil {
		return nil, err
	}
	if err := g.ebb(ctx); err != nil {
		g.room.Release(bytes)
		return nil, err
	}
	release := sync.OnceFunc(func() { g.room.Release(bytes) })
	late := time.AfterFunc(storePatience, release)
	return func() {
		late.Stop()
		release()
	}, nil
}

// ebb waits for clients to take what they asked for.
func (g *greatValues) ebb(ctx context.Context) error {
	for end := time.Now().Add(patience); g.crowded(); {
		if !time.Now().Before(end) {
			g.forsaken.Store(g.unsent.Used())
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

// crowded reports whether clients have yet to take more than half of what is left
// to those who do.
func (g *greatValues) crowded() bool {
	unsent, forsaken := g.unsent.Used(), g.forsaken.Load()
	if unsent < forsaken {
		g.forsaken.CompareAndSwap(forsaken, unsent)
		forsaken = unsent
	}
	return unsent-forsaken > (g.unsent.Max-forsaken)/2
}

// longest is the longest value that an attempt may bring, 0 if any.
func (f *flight) longest() uint32 {
	if f.reserved != nil || f.request.GetGet() == nil || f.control.admission.requests.Load() <= fewRequests {
		return 0
	}
	return ordinaryBytes
}

// leftOut reports whether a value was too long for the attempt.
func (f *flight) leftOut(r *kvpb.Response) bool {
	got := r.GetGet()
	return got != nil && got.Length > uint64(len(got.Value)) && !f.request.GetGet().OmitValue
}

// reserve waits for room for a value of that length, and asks for it then.
func (f *flight) reserve(length uint64) {
	f.trouble = f.detail(kvpb.Reason_REASON_BUSY, "the value has %d KiB, and others as long were asked for before: ask for less at once", length>>10)
	ctx, cancel := context.WithDeadline(f.ctx, f.deadline)
	defer cancel()
	if leave, err := f.control.great.enter(ctx, int64(min(length, maxGreatBytes))); err == nil {
		f.reserved = leave
	}
	if stale(f.request) {
		f.named = f.store // another replica may be too old
	}
	f.attempt()
}

// unreserve gives the room to others, while the flight pauses or when it ends.
func (f *flight) unreserve() {
	if f.reserved != nil {
		f.reserved()
		f.reserved = nil
	}
}
