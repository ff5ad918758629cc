package guard

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// Scan calls the callback for each key in a range, until the callback returns false. If "sized" is true, the callback
// also gets the key's stored size.
type Scan func(ctx context.Context, s Span, sized bool, visit func(key []byte, bytes uint64) bool) error

// Sources holds the functions that measure how many keys and bytes a quota's owner stores. Counters reads the totals
// that shards maintain. Scan is for key ranges without such totals.
type Sources struct {
	Counters ReadCounters
	Scan     Scan
	// Shrink measures a cache, and evicts keys if it is over its quota.
	Shrink Shrink
}

// The type "counting" periodically measures how much of each key or storage quota is in use. It runs one goroutine
// for each quota. They all wake at the same ticks, so that their reads of counters share one request to each store.
type counting struct {
	guard   *Guard
	sources Sources
	log     *slog.Logger
	began   time.Time     // the first tick
	slots   chan struct{} // a semaphore that admits maxScans scans
	// The field "scanning" counts the quotas that are pausing between two scans of their usage. The pauses are much
	// longer than the scans, so this is nearly all quotas that need scans. The pauses grow with this count, which
	// bounds the total load of the scans.
	scanning atomic.Int64
}

// CountData repeatedly measures how much of each quota of keys or storage is in use, until ctx ends.
func (g *Guard) CountData(ctx context.Context, sources Sources, log *slog.Logger) {
	c := &counting{guard: g, sources: sources, log: log, began: time.Now(), slots: make(chan struct{}, maxScans)}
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

// repeat periodically measures the keys and bytes that count against one account's quota, until ctx ends.
func (c *counting) repeat(ctx context.Context, a *account) {
	rounds := &a.data.rounds
	defer rounds.stop()
	if a.data.cache != nil {
		defer a.data.cache.stop()
	}
	for ctx.Err() == nil {
		written := a.data.takeWrites()
		end := rounds.begin()
		result := c.countOnce(ctx, a.data)
		end(result)
		if result.err != nil && ctx.Err() == nil {
			c.log.Warn("cannot count the data of a quota; the last count stays in force", "of", a.owner, "cause", result.err)
			c.guard.failedCounts.Inc()
		}
		a.data.renewLeeway(written, uint64(c.guard.routers.Load()))
		if result.scanned {
			c.pauseAfterScan(ctx, a.data, result)
		} else {
			c.pauseAfterCounters(ctx, a.data, result)
		}
	}
}

// pause waits until d has passed, ctx has ended or the given signal is raised. It reports whether the signal ended
// the wait. The signal may be nil.
func pause(ctx context.Context, d time.Duration, until signal) bool {
	select {
	case <-until:
		return true
	case <-time.After(d):
	case <-ctx.Done():
	}
	return false
}

// countOnce measures a quota's usage once.
//
// countOnce renews the allowance: writes that ended before the call stop counting against it. The allowance is renewed
// even if the measurement fails, so that one unavailable shard does not stop all writes.
func (c *counting) countOnce(ctx context.Context, q *dataQuota) (result countResult) {
	if q.cache != nil {
		return countResult{err: q.cache.count(ctx, q, c.sources.Shrink)}
	}
	mark := q.uncounted.beginCount()
	defer q.uncounted.endCount(mark)
	found, lacking, err := q.counted.read(ctx, c.sources.Counters)
	if spans := slices.Concat(q.scanned, lacking); err == nil && len(spans) > 0 {
		result.scanned, mark.scanned = true, true
		result.took, err = c.scan(ctx, q, spans, mark, &found)
	}
	result.err = err
	if err != nil {
		return result
	}
	ceiling := q.ceiling()
	q.keys.Store(min(found.keys, ceiling.keys))
	q.bytes.Store(min(found.bytes, ceiling.bytes))
	mark.room = q.limit.bytes - min(found.bytes, q.limit.bytes)
	return result
}

// scan counts the keys and bytes in the given key ranges, and adds them to *found. It stops once they reach twice the
// quota's limit, because a higher count would make no difference. The returned duration excludes any wait for other
// scans to finish.
func (c *counting) scan(ctx context.Context, q *dataQuota, spans []Span, mark *countMark, found *amount) (took time.Duration, err error) {
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	began, ceiling := c.guard.now(), q.ceiling()
	goesOn := func() bool { return found.keys < ceiling.keys || found.bytes < ceiling.bytes }
	visit := func(key []byte, bytes uint64) bool {
		found.keys++
		found.bytes += bytes
		mark.see(key, bytes)
		return goesOn()
	}
	spans, err = worthScanning(ctx, c.sources.Scan, spans)
	for ; err == nil && len(spans) > 0 && goesOn(); spans = spans[1:] {
		err = c.sources.Scan(ctx, spans[0], q.limit.bytes > 0, visit)
	}
	return c.guard.now().Sub(began), err
}

// worthScanning returns the given key ranges, without those that it finds to be empty.
//
// A quota on a key prefix has one range in each of the 16 Redis databases, but most clusters use only database 0. So
// worthScanning checks with one scan whether databases 1 to 15 of the root namespace are all empty. If so, it omits
// their ranges.
func worthScanning(ctx context.Context, scan Scan, spans []Span) ([]Span, error) {
	databases := Span(keyspace.ReservedRanges()[0])
	others := slices.DeleteFunc(slices.Clone(spans), func(s Span) bool { return s.coveredBy([]Span{databases}) })
	if len(spans)-len(others) < 2 {
		return spans, nil
	}
	err := scan(ctx, databases, false, func([]byte, uint64) bool {
		others = spans
		return false
	})
	return others, err
}
