package guard

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
)

const (
	// countInterval is the least time between two routine counts for one quota.
	countInterval = time.Second
	// pausePerCount is the ratio of pauses to routine counting, over all quotas.
	pausePerCount = 20
	// maxFailedCount is the most that a failed count adds to the pause: it was mostly waiting.
	maxFailedCount = time.Second
	// maxCounts run at once, so that a long count does not hold up the writes that wait for a short one.
	maxCounts = 4
)

// Counter calls visit for each key of a span, until visit returns false. With sized it also passes
// the bytes that the key takes.
type Counter func(ctx context.Context, s Span, sized bool, visit func(key []byte, bytes uint64) bool) error

// counting runs the counts of a Guard, with a goroutine for each quota.
type counting struct {
	guard *Guard
	count Counter
	log   *slog.Logger
	slots chan struct{} // semaphore of maxCounts
}

// CountData keeps the quotas of keys and storage up to date until ctx ends.
func (g *Guard) CountData(ctx context.Context, count Counter, log *slog.Logger) {
	c := &counting{guard: g, count: count, log: log, slots: make(chan struct{}, maxCounts)}
	var loops sync.WaitGroup
	defer loops.Wait()
	var running map[*dataQuota]context.CancelFunc
	for ctx.Err() == nil {
		s := g.state.Load()
		former := running
		running = map[*dataQuota]context.CancelFunc{}
		for _, a := range s.counted {
			if stop, runs := former[a.data]; runs {
				running[a.data] = stop
				delete(former, a.data)
				continue
			}
			quotaCtx, stop := context.WithCancel(Trusted(ctx))
			running[a.data] = stop
			loops.Go(func() { c.repeat(quotaCtx, a) })
		}
		for _, stop := range former {
			stop()
		}
		select {
		case <-s.replaced:
		case <-ctx.Done():
		}
	}
}

// repeat counts for one quota until ctx ends. If writes ask for a count, the pause is only as long as
// the last count took.
func (c *counting) repeat(ctx context.Context, a *account) {
	for ctx.Err() == nil {
		took, err := c.countOnce(ctx, a.data)
		starting := kvpb.DetailOf(err).GetReason() == kvpb.Reason_REASON_NOT_READY // the policy comes before the routes
		if err != nil && ctx.Err() == nil && !starting {
			c.log.Warn("cannot count the data of a quota; the last count stays in force", "of", a.owner, "cause", err)
			c.guard.failedCounts.Inc()
			took = min(took, maxFailedCount)
		}
		quotas := len(c.guard.state.Load().counted)
		routine := time.After(max(countInterval, took*pausePerCount*time.Duration(quotas)))
		if err != nil {
			took = maxFailedCount
		}
		select {
		case <-time.After(took):
		case <-ctx.Done():
		}
		select {
		case <-routine:
		case <-a.data.uncounted.wantsCount:
		case <-ctx.Done():
		}
	}
}

func (c *counting) countOnce(ctx context.Context, q *dataQuota) (took time.Duration, err error) {
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	began := c.guard.now()
	err = q.recount(ctx, c.count)
	return c.guard.now().Sub(began), err
}

// recount forgets the settled writes even if it fails. Otherwise one unavailable shard would stop
// the writes to all others.
func (q *dataQuota) recount(ctx context.Context, count Counter) error {
	mark := q.uncounted.beginCount()
	defer q.uncounted.endCount(mark)
	var found amount
	ceiling := q.ceiling()
	goesOn := func() bool { return found.keys < ceiling.keys || found.bytes < ceiling.bytes }
	visit := func(key []byte, bytes uint64) bool {
		found.keys++
		found.bytes += bytes
		mark.see(key, bytes)
		return goesOn()
	}
	spans, err := worthCounting(ctx, count, q.spans)
	if err != nil {
		return err
	}
	for _, s := range spans {
		if !goesOn() {
			break
		}
		if err := count(ctx, s, q.limit.bytes > 0, visit); err != nil {
			return err
		}
	}
	q.keys.Store(min(found.keys, ceiling.keys))
	q.bytes.Store(min(found.bytes, ceiling.bytes))
	mark.room = q.limit.bytes - min(found.bytes, q.limit.bytes)
	return nil
}

// worthCounting leaves out the spans in the root's databases 1 to 15 if these have no keys at all.
// That saves most clusters 14 scans for each grant.
func worthCounting(ctx context.Context, count Counter, spans []Span) ([]Span, error) {
	databases := Span(keyspace.ReservedRanges()[0])
	others := slices.DeleteFunc(slices.Clone(spans), func(s Span) bool { return s.coveredBy([]Span{databases}) })
	if len(spans)-len(others) < 2 {
		return spans, nil
	}
	err := count(ctx, databases, false, func([]byte, uint64) bool {
		others = spans
		return false
	})
	return others, err
}
