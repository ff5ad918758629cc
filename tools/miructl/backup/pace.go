package backup

import (
	"context"
	"sync"
	"time"
)

const (
	// A restore has batchesPerStore batches in flight for each store, from batchesInflight to maxBatchesInflight.
	batchesPerStore    = 3
	batchesInflight    = 8
	maxBatchesInflight = 64
	// slowBatch is the time from which a batch shows that its stores are overloaded, as when all keys belong to one
	// shard. Routers and the client retry BUSY, so that too appears as time.
	slowBatch = 2 * time.Second

	// minWidth lets the work end even if the clients are slow for another reason.
	minWidth = 0.25
	// A width is multiplied by narrowing after a slow call, and by widening after any other. It is steady when one call
	// in 19 is slow.
	narrowing = 0.7
	widening  = 1.02
	// maxRest keeps a call that has waited for an election from causing a long pause.
	maxRest = time.Second
)

// pacer limits the load that a backup or a restore puts on the cluster (B21). Its measure is a width: the average
// number of calls in flight. Below 1, a single call alternates with a rest. It is safe for concurrent use.
type pacer struct {
	most float64
	// entering is held by the caller whose turn is next, so that small batches cannot starve a large one.
	entering chan struct{}
	left     chan struct{}

	mu sync.Mutex
	// forStores and forClients are the widths that each can bear.
	forStores, forClients float64
	inflight              int64
}

// newPacer returns the pacer of a restore.
func newPacer(stores int) *pacer {
	return pacerOfWidth(float64(min(max(batchesPerStore*stores, batchesInflight), maxBatchesInflight)))
}

// newScanPacer returns the pacer of a backup, whose only call is its scan.
func newScanPacer() *pacer { return pacerOfWidth(1) }

func pacerOfWidth(most float64) *pacer {
	return &pacer{most: most, forStores: most, forClients: most, entering: make(chan struct{}, 1), left: make(chan struct{}, 1)}
}

// enter waits until a batch may be sent. A record above batchBytes counts as several batches.
func (p *pacer) enter(ctx context.Context, bytes int64) (leave func(), _ error) {
	p.entering <- struct{}{}
	defer func() { <-p.entering }()
	batches := max(1, (bytes+batchBytes/2)/batchBytes)
	for ctx.Err() == nil {
		if p.admit(batches) {
			began := time.Now()
			return func() { p.leave(ctx, batches, time.Since(began)) }, nil
		}
		select {
		case <-p.left:
		case <-ctx.Done():
		}
	}
	return nil, ctx.Err()
}

func (p *pacer) admit(batches int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.inflight > 0 && float64(p.inflight+batches) > min(p.forStores, p.forClients) {
		return false
	}
	p.inflight += batches
	return true
}

func (p *pacer) leave(ctx context.Context, batches int64, took time.Duration) {
	p.rest(ctx, took)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inflight -= batches
	p.forStores = p.adjusted(p.forStores, batchesInflight, took >= slowBatch)
	select {
	case p.left <- struct{}{}:
	default:
	}
}

// rest pauses after some work, if the width is below 1.
func (p *pacer) rest(ctx context.Context, worked time.Duration) {
	p.mu.Lock()
	width := p.forClients
	p.mu.Unlock()
	if width < 1 {
		sleep(ctx, min(maxRest, time.Duration(float64(worked)*(1/width-1))))
	}
}

// probed accepts the result of a probe, and reports whether the work is now held to half its width or less.
func (p *pacer) probed(slow bool) (slowed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forClients = p.adjusted(p.forClients, minWidth, slow)
	return p.forClients <= p.most/2
}

func (p *pacer) adjusted(width, least float64, slow bool) float64 {
	if slow {
		return max(least, width*narrowing)
	}
	return min(p.most, width*widening)
}
