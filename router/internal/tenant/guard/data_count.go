package guard

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Scan calls the callback for each key of a span, until the callback returns false. If the argument sized is true,
// the callback also gets the bytes that the key takes.
type Scan func(ctx context.Context, s Span, sized bool, visit func(key []byte, bytes uint64) bool) error

// Sources are the functions that measure the data under a quota. Scan is used for the spans that have no
// counters.
type Sources struct {
	Counters ReadCounters
	Scan     Scan
	// Shrink measures a cache, and evicts from it.
	Shrink Shrink
}

// counting measures the data under a Guard's quotas of keys and storage, with a goroutine for each quota.
type counting struct {
	guard   *Guard
	sources Sources
	log     *slog.Logger
	slots   chan struct{} // a semaphore that admits maxScans scans
	// scanning counts the quotas that are currently pausing between two scans.
	scanning atomic.Int64
}

// CountData keeps the quotas of keys and storage up to date until ctx ends.
func (g *Guard) CountData(ctx context.Context, sources Sources, log *slog.Logger) {
	c := &counting{guard: g, sources: sources, log: log, slots: make(chan struct{}, maxScans)}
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

// repeat counts the data under one account's quota again and again, until ctx ends.
func (c *counting) repeat(ctx context.Context, a *account) {
	rounds := &a.data.rounds
	defer rounds.stop()
	if a.data.cache != nil {
		defer a.data.cache.stop()
	}
	for ctx.Err() == nil {
		written := rounds.written.take()
		end := rounds.begin()
		result := c.countOnce(ctx, a.data)
		end(result)
		// A starting router gets its policy before its routes, so its first counts may fail with NOT_READY.
		starting := kvpb.DetailOf(result.err).GetReason() == kvpb.Reason_REASON_NOT_READY
		if result.err != nil && ctx.Err() == nil && !starting {
			c.log.Warn("cannot count the data of a quota; the last count stays in force", "of", a.owner, "cause", result.err)
			c.guard.failedCounts.Inc()
		}
		switch {
		case starting:
			pause(ctx, failedCountPause, nil)
		case result.scanned:
			c.pauseAfterScan(ctx, rounds, result)
		default:
			pauseAfterCounters(ctx, a.data, result, written)
		}
	}
}

// pauseAfterCounters waits until the shards' counters should be read again. An idle quota waits for up to
// idleInterval. If writes arrived before the last count, the wait is only countInterval, because that count may have
// missed writes that were still in flight. A failed count is repeated after failedCountPause.
func pauseAfterCounters(ctx context.Context, q *dataQuota, last countResult, written bool) {
	rounds := &q.rounds
	if last.err != nil {
		pause(ctx, failedCountPause, nil)
		return
	}
	if keys, bytes := q.reaches(q.limit); keys || bytes {
		pause(ctx, fullPause, nil)
	}
	if needed := pause(ctx, countInterval, rounds.needed); needed || written {
		return
	}
	select {
	case <-rounds.written:
		rounds.written.raise() // put the signal back, because the next count looks at it
	case <-rounds.needed:
	case <-time.After(idleInterval - countInterval):
	case <-ctx.Done():
	}
}

// pauseAfterScan waits between two scans of a quota's data. If writes need a new count, it waits only as long as the
// last scan took.
func (c *counting) pauseAfterScan(ctx context.Context, rounds *countRounds, last countResult) {
	quotas := c.scanning.Add(1)
	defer c.scanning.Add(-1)
	took, least := last.took, last.took
	if last.err != nil {
		took, least = min(took, failedCountPause), failedCountPause
	}
	routine := time.After(max(countInterval, took*pausePerScan*time.Duration(quotas)))
	atLimit := time.Now().Add(max(countInterval, took*pausePerScanAtLimit))
	pause(ctx, least, nil)
	if needed := pause(ctx, time.Until(atLimit), rounds.needed); needed {
		return
	}
	select {
	case <-routine:
	case <-rounds.needed:
	case <-rounds.refused:
	case <-ctx.Done():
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

// countOnce measures the data under a quota. Writes that ended before the call no longer use up the allowance for
// uncounted writes, even if the count fails. Otherwise one unavailable shard would stop the writes to all other
// shards.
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

// scan adds the keys and bytes in the spans to *found, and stops at twice the quota's limit. The returned duration
// excludes the wait for a scan slot.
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

// worthScanning leaves out the spans in databases 1 to 15 of the root namespace, if those databases have no keys at
// all. In most clusters, that saves 14 scans for each key prefix that a user is granted.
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
