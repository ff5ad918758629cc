package bulk

import (
	"context"
	"math"
	"sync"
	"time"
)

const (
	// BatchBytes is the size of the batch that a [Pacer] counts as one call.
	BatchBytes = 1 << 20
	// Writes have batchesPerStore batches in flight for each store, from defaultWidth to maxWidth.
	batchesPerStore = 3
	defaultWidth    = 8
	maxWidth        = 64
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

// Pacer limits the load that a backup, a restore or a spreading puts on the cluster (B21). Its measure is a width: the
// average number of calls in flight. Below 1, a single call alternates with a rest. It is safe for concurrent use.
type Pacer struct {
	most float64
	// entering is held by the caller whose turn is next, so that small batches cannot starve a large one.
	entering chan struct{}
	left     chan struct{}

	mu sync.Mutex
	// forStores and forClients are the widths that each can bear.
	forStores, forClients float64
	inflight              int64
}

// WidthFor returns the full width of writes to so many stores, or to an unknown number for 0.
func WidthFor(stores int) int { return min(max(batchesPerStore*stores, defaultWidth), maxWidth) }

// NewPacer returns a pacer that is at its full width.
func NewPacer(width int) *Pacer {
	most := float64(width)
	return &Pacer{most: most, forStores: most, forClients: most, entering: make(chan struct{}, 1), left: make(chan struct{}, 1)}
}

// Enter waits until a batch may be sent. A record above BatchBytes counts as several batches.
func (p *Pacer) Enter(ctx context.Context, bytes int64) (leave func(), _ error) {
	return p.enter(ctx, bytes, true)
}

// EnterUrgently is Enter for a batch whose delay would cost the clients more than its load. Only slow stores hold it back.
func (p *Pacer) EnterUrgently(ctx context.Context, bytes int64) (leave func(), _ error) {
	return p.enter(ctx, bytes, false)
}

func (p *Pacer) enter(ctx context.Context, bytes int64, yields bool) (leave func(), _ error) {
	p.entering <- struct{}{}
	defer func() { <-p.entering }()
	batches := max(1, (bytes+BatchBytes/2)/BatchBytes)
	for ctx.Err() == nil {
		if p.admit(batches, yields) {
			began := time.Now()
			return func() {
				took := time.Since(began)
				if yields {
					p.Rest(ctx, took)
				}
				p.leave(batches, took)
			}, nil
		}
		select {
		case <-p.left:
		case <-ctx.Done():
		}
	}
	return nil, ctx.Err()
}

func (p *Pacer) admit(batches int64, yields bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	width := p.forStores
	if yields {
		width = min(width, p.forClients)
	}
	if p.inflight > 0 && float64(p.inflight+batches) > width {
		return false
	}
	p.inflight += batches
	return true
}

func (p *Pacer) leave(batches int64, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inflight -= batches
	p.forStores = p.adjusted(p.forStores, 1, took >= slowBatch)
	select {
	case p.left <- struct{}{}:
	default:
	}
}

// Width returns the present width, rounded up.
func (p *Pacer) Width() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return int(math.Ceil(min(p.forStores, p.forClients)))
}

// Rest pauses after some work, if the width is below 1.
func (p *Pacer) Rest(ctx context.Context, worked time.Duration) {
	p.mu.Lock()
	width := p.forClients
	p.mu.Unlock()
	if width < 1 {
		idle(ctx, min(maxRest, time.Duration(float64(worked)*(1/width-1))))
	}
}

// probed accepts the result of a probe, and reports whether the work is now held to half its width or less.
func (p *Pacer) probed(slow bool) (slowed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forClients = p.adjusted(p.forClients, minWidth, slow)
	return p.forClients <= p.most/2
}

func (p *Pacer) adjusted(width, least float64, slow bool) float64 {
	if slow {
		return max(least, width*narrowing)
	}
	return min(p.most, width*widening)
}
