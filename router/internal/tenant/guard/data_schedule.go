package guard

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/write"
)

// recentWrites decides how soon a router measures a quota's usage again, by what its own clients have written.
//
// The leeway is the router's share of 1/leewayPart of the room that the last measurement found. Writes within it are
// measured at the next idleInterval, and further ones at the next countInterval. So a quota is measured often only if
// it is nearly full or fills quickly, and all routers together put off counting for at most 1/leewayPart of it.
//
// The bounds on storage do not depend on this schedule, but on the allowances of [uncounted] and [cacheGate].
type recentWrites struct {
	// keys and bytes are the most that the writes since the start of the last measurement may have added.
	keys, bytes             atomic.Uint64
	leewayKeys, leewayBytes atomic.Uint64
	// dormant is set if the router has skipped a routine measurement. Other routers may have filled the quota since
	// its last one, so the next write starts a measurement at once. It does not wait for the result.
	dormant atomic.Bool
}

func (q *dataQuota) noteWrite(w *write.Write) {
	r := &q.recent
	added := amount{bytes: r.bytes.Add(uint64(max(1, w.MaxAdded()+w.Offset())))}
	if q.limit.keys > 0 && w.Growth() == write.AddsKeys {
		added.keys = r.keys.Add(1)
	}
	if r.dormant.Load() {
		q.rounds.needed.raise()
	}
	if r.passLeeway(added) {
		q.rounds.soon.raise()
	}
}

func (r *recentWrites) passLeeway(added amount) bool {
	return added.keys > r.leewayKeys.Load() || added.bytes > r.leewayBytes.Load()
}

// takeWrites is called when a measurement begins, and returns what was written since the previous one began.
func (q *dataQuota) takeWrites() amount {
	q.recent.dormant.Store(false)
	q.rounds.soon.take()
	return amount{q.recent.keys.Swap(0), q.recent.bytes.Swap(0)}
}

// renewLeeway is called when a measurement has ended. The writes before it count against the new leeway too, because
// the measurement misses those that were still in flight.
func (q *dataQuota) renewLeeway(before amount, routers uint64) {
	leeway := func(limit, used uint64) uint64 {
		if limit == 0 {
			return math.MaxUint64
		}
		return (limit - min(limit, used)) / leewayPart / routers
	}
	r := &q.recent
	r.leewayKeys.Store(leeway(q.limit.keys, q.keys.Load()))
	r.leewayBytes.Store(leeway(q.limit.bytes, q.bytes.Load()))
	if r.passLeeway(before.plus(amount{r.keys.Load(), r.bytes.Load()})) {
		q.rounds.soon.raise()
	}
}

// AssignCounting tells the guard which routers the placement driver lists. "self" is this router's peer ID.
func (g *Guard) AssignCounting(self string, routers []*pdpb.RouterReport) {
	before := 0
	for _, r := range routers {
		if r.PeerId < self {
			before++
		}
	}
	g.exempt.Store(before >= countingRouters)
}

// CountsForCluster reports whether this router measures all namespaces and quotas routinely. Those with the lowest
// IDs do, and so does one that knows of no others. The rest measure only what their own clients write.
func (g *Guard) CountsForCluster() bool { return !g.exempt.Load() }

// pauseAfterCounters waits until it is time to read a quota's usage from the shards' counters again.
func (c *counting) pauseAfterCounters(ctx context.Context, q *dataQuota, last countResult) {
	if last.err != nil {
		pause(ctx, failedCountPause, nil)
		return
	}
	if q.isFull() {
		pause(ctx, fullPause, nil)
	}
	c.awaitReason(ctx, q, time.Time{})
}

// pauseAfterScan waits between two scans that measure a quota's usage. Scans are expensive, so the pause is normally
// a large multiple of the last scan's duration. If writes are waiting for a new measurement, the pause is only as
// long as that scan.
func (c *counting) pauseAfterScan(ctx context.Context, q *dataQuota, last countResult) {
	rounds, quotas := &q.rounds, c.scanning.Add(1)
	defer c.scanning.Add(-1)
	took, least := last.took, last.took
	if last.err != nil {
		took, least = min(took, failedCountPause), failedCountPause
	}
	ended := time.Now()
	routine := time.After(max(countInterval, took*pausePerScan*time.Duration(quotas)))
	atLimit := ended.Add(max(countInterval, took*pausePerScanAtLimit))
	pause(ctx, least, nil)
	if needed := pause(ctx, time.Until(atLimit), rounds.needed); needed {
		return
	}
	select {
	case <-routine:
		// A write to a full quota does not wait for a scan, so only further scans let it through after a deletion.
		if last.err == nil && !q.isFull() && !rounds.soon.take() {
			c.awaitReason(ctx, q, ended.Add(countInterval*time.Duration(c.scanning.Load())))
		}
	case <-rounds.needed:
	case <-rounds.refused:
	case <-ctx.Done():
	}
}

// awaitReason returns when this router has a reason to measure a quota's usage. Routine alone is none before routineAt.
func (c *counting) awaitReason(ctx context.Context, q *dataQuota, routineAt time.Time) {
	for {
		select {
		case <-q.rounds.needed:
			return
		case <-q.rounds.soon:
			pause(ctx, c.untilTick(countInterval), q.rounds.needed)
			return
		case <-ctx.Done():
			return
		case <-time.After(c.untilTick(idleInterval)):
		}
		routine := c.guard.CountsForCluster()
		if q.recent.bytes.Load() > 0 || q.isFull() || (routine && !time.Now().Before(routineAt)) {
			return
		}
		q.recent.dormant.Store(!routine)
	}
}

func (c *counting) untilTick(interval time.Duration) time.Duration {
	return interval - time.Since(c.began)%interval
}

func (q *dataQuota) isFull() bool {
	keys, bytes := q.reaches(q.limit)
	return keys || bytes
}
