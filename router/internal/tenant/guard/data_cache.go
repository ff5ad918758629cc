package guard

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Shrink returns the size of a cache. If the cache is over its quota, Shrink first runs one step of eviction. The
// size includes every write that had ended before the call.
type Shrink func(ctx context.Context, cache *pdpb.Namespace) (CacheSize, error)

// CacheSize is the result of Shrink.
type CacheSize struct {
	Keys, Bytes uint64
	// Exhausted says that no key can be evicted.
	Exhausted bool
}

// cacheGate makes the writers of a cache wait for its eviction (R58).
//
// Each count of a cache's data also evicts keys. Between two counts the gate admits a limited amount of writes, the
// allowance. It requests the next count when half of the allowance is used. While the cache can evict, its quota
// refuses nothing. When it cannot, the quota refuses writes like any other.
//
// Jobs that share a commit end together, so they must not wait for each other. Their writes therefore use up the
// allowance only once they have ended.
type cacheGate struct {
	record    *pdpb.Namespace
	limit     amount
	needed    signal // asks for a new count; the same signal as the quota's countRounds.needed
	exhausted atomic.Bool
	// turn is a token that one waiting write holds at a time. The other waiting writes queue for the token, so they
	// stay in order, and a finished count wakes only one write.
	turn signal

	mu sync.Mutex
	// size is the cache's size at the last count. The field allowance is what all routers together may add until the
	// next count.
	size, allowance amount
	// These sum up the writes that no count has included yet: those still in flight, and those that have ended.
	inFlight, ended amount
	strings         uncounted     // only the field lengths is used
	counted         chan struct{} // closed by the next count; nil once counts have stopped
}

func newCacheGate(record *pdpb.Namespace, q *dataQuota) *cacheGate {
	g := &cacheGate{record: record, limit: q.limit, needed: q.rounds.needed, turn: newSignal(), counted: make(chan struct{})}
	g.turn.raise()
	g.strings.lengths = map[uint64]uint64{}
	g.allowance = g.allowanceAt(amount{})
	return g
}

// cacheRecord returns the record of a cache, and nil for any other quota.
func (q *dataQuota) cacheRecord() *pdpb.Namespace {
	if q.cache == nil {
		return nil
	}
	return q.cache.record
}

// sameCache reports whether two records, which may be nil, describe the same namespace with the same eviction
// policy.
func sameCache(a, b *pdpb.Namespace) bool {
	return a.GetId() == b.GetId() && a.GetQuota().GetEviction() == b.GetQuota().GetEviction()
}

// cacheReservation records how much one write or job may add to a cache. The zero value is empty.
type cacheReservation struct {
	gate     *cacheGate
	growth   amount
	inFlight amount // the part of the field growth that was added to cacheGate.inFlight
}

// reserveInCache waits until a cache has room for the given growth, and adds that growth to the reservation. If there
// is no room in time, it ends the whole reservation with Settle, and returns the refusal.
func (r *Reservation) reserveInCache(a *account, growth *Growth, isJob bool, w *Wait) *kvpb.ErrorDetail {
	var ok bool
	if r.cache, ok = a.data.cache.reserve(growth, uint64(r.caller.guard.routers.Load()), isJob, w); ok {
		return nil
	}
	r.Settle()
	if w == NoWait {
		return ErrMustWait
	}
	d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "%s has not evicted enough keys for this write in time: try again, and see miructl cluster health", a.owner)
	d.RetryAfterMs = uint32(countRetryAfter.Milliseconds())
	return d
}

// reserve waits until the cache has room, and fails after maxEvictionWait at the latest.
func (g *cacheGate) reserve(growth *Growth, routers uint64, isJob bool, w *Wait) (r cacheReservation, ok bool) {
	if isJob || len(g.turn) > 0 {
		if r, counted := g.tryReserve(growth, routers, isJob); counted == nil {
			return r, true
		}
	}
	if w == NoWait {
		return r, false
	}
	limit := time.Now().Add(maxEvictionWait)
	if !isJob {
		if !w.receive(g.turn, limit) {
			return r, false
		}
		defer g.turn.raise()
	}
	for {
		r, counted := g.tryReserve(growth, routers, isJob)
		if counted == nil {
			return r, true
		}
		if !w.receive(counted, limit) {
			return r, false
		}
	}
}

// tryReserve admits a write of any size while this router has not used up its share of g.allowance. Otherwise it
// returns a channel that is closed when the cache has been counted again.
func (g *cacheGate) tryReserve(growth *Growth, routers uint64, isJob bool) (r cacheReservation, counted <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	used := g.ended
	if !isJob {
		used = used.plus(g.inFlight)
	}
	if g.counted != nil && g.usesUp(used, routers) {
		if g.ended != (amount{}) {
			g.needed.raise()
		}
		return r, g.counted
	}
	r = cacheReservation{gate: g, growth: amount{growth.keys, growth.bytes + g.strings.extend(growth.offsets)}}
	if !isJob {
		r.inFlight = r.growth
		g.inFlight = g.inFlight.plus(r.growth)
	}
	return r, nil
}

// usesUp reports whether the used amount has reached g.allowance divided by the argument shares, in keys or in bytes.
// The caller must hold the lock.
func (g *cacheGate) usesUp(used amount, shares uint64) bool {
	return used.keys*shares >= g.allowance.keys || used.bytes*shares >= g.allowance.bytes
}

func (r *cacheReservation) settle(routers uint64) {
	g := r.gate
	if g == nil {
		return
	}
	r.gate = nil
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.usesUp(g.ended.plus(g.inFlight).plus(r.growth.minus(r.inFlight)), 2*routers) {
		g.needed.raise()
	}
	g.inFlight = g.inFlight.minus(r.inFlight)
	g.ended = g.ended.plus(r.growth)
}

// count measures the cache, and evicts keys if the cache is over its quota. Writes that ended before the call no
// longer use up the allowance afterwards, even if the measurement fails (see countOnce).
func (g *cacheGate) count(ctx context.Context, q *dataQuota, shrink Shrink) error {
	g.mu.Lock()
	ended, before := g.ended, g.size
	g.mu.Unlock()
	got, err := shrink(ctx, g.record)
	if err != nil {
		g.endCount(ended, before)
		return err
	}
	size := amount{got.Keys, got.Bytes}
	q.keys.Store(size.keys)
	q.bytes.Store(size.bytes)
	g.exhausted.Store(got.Exhausted)
	g.endCount(ended, size)
	if got.Exhausted || !size.exceeds(g.limit) {
		return nil
	}
	g.needed.raise()
	if size == before {
		pause(ctx, evictionPause, nil)
	}
	return nil
}

func (g *cacheGate) endCount(seen, size amount) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.allowance = g.allowanceAt(size)
	g.size = size
	g.ended = g.ended.minus(seen)
	clear(g.strings.lengths)
	close(g.counted)
	g.counted = make(chan struct{})
}

// allowanceAt returns how much may be written until the next count, given the cache's new size. The caller must hold
// the lock, and g.size must still be the previous size.
//
// A cache can be far above its quota, for example after the quota was lowered. It then admits at most half of what it
// has shrunk by since the previous count. So it keeps shrinking, but no writer has to wait for the whole eviction.
func (g *cacheGate) allowanceAt(size amount) amount {
	allowance := func(size, before, limit uint64) uint64 {
		usual := max(1, limit/cacheAllowancePart)
		switch {
		case limit == 0:
			return math.MaxUint64
		case size <= limit || size-limit <= usual || g.exhausted.Load():
			return usual
		}
		return min(usual, (before-min(before, size))/2)
	}
	return amount{allowance(size.keys, g.size.keys, g.limit.keys), allowance(size.bytes, g.size.bytes, g.limit.bytes)}
}

// stop is called when counting has ended because the quota was replaced. The gate then admits the writes that
// still wait.
func (g *cacheGate) stop() {
	g.mu.Lock()
	defer g.mu.Unlock()
	close(g.counted)
	g.counted = nil
}

func (a amount) plus(b amount) amount  { return amount{a.keys + b.keys, a.bytes + b.bytes} }
func (a amount) minus(b amount) amount { return amount{a.keys - b.keys, a.bytes - b.bytes} }

// exceeds reports whether the amount is above one of the limits that are set.
func (a amount) exceeds(limit amount) bool {
	return limit.keys > 0 && a.keys > limit.keys || limit.bytes > 0 && a.bytes > limit.bytes
}
