package guard

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Shrink makes one attempt to bring a cache within its quota, and returns the resulting size. The size includes every
// write that had ended before the call.
type Shrink func(ctx context.Context, cache *pdpb.Namespace) (CacheSize, error)

// CacheSize is the size of a namespace that evicts keys, as measured after an eviction.
type CacheSize struct {
	Keys, Bytes uint64
	// Exhausted says that no key can be evicted.
	Exhausted bool
}

// cacheGate delays writes to a cache, so that they cannot outrun eviction (R58).
//
// The router repeatedly measures the cache, and evicts any excess. Between two measurements, the gate admits a
// limited amount of data, called the allowance. It requests the next measurement when half of the allowance is used.
// The quota refuses writes only if no key can be evicted.
//
// A job's writes count against the allowance only after the job has ended. Otherwise one job could use up the
// allowance and block another job of the same commit. Neither could then finish.
type cacheGate struct {
	record *pdpb.Namespace
	limit  amount
	// Raising the signal "needed" wakes the goroutine that measures the namespace's size. That goroutine knows the
	// same channel as countRounds.needed.
	needed    signal
	exhausted atomic.Bool
	// lock keeps delayed writes in order. The first write holds the lock and waits for
	// eviction. The other writes wait for the lock, and so are woken one at a time.
	lock signal

	mu sync.Mutex
	// size is the namespace's size as last measured. "allowance" is how much all routers together may add to the
	// namespace until the next measurement.
	size, allowance amount
	// These fields count the keys and bytes of recent writes, which the namespace's measured size may not include
	// yet. "inFlight" is for running writes, and "ended" is for finished writes.
	inFlight, ended amount
	// This field remembers the lengths of string values, so that a SETBIT or SETRANGE counts only the bytes that it
	// adds. Of the type "uncounted", only the map "lengths" is used here.
	strings uncounted
	// Writes wait on "counted" for the next measurement of the namespace's size, which closes the channel. It is nil
	// once measuring has stopped.
	counted chan struct{}
}

func newCacheGate(record *pdpb.Namespace, q *dataQuota) *cacheGate {
	g := &cacheGate{record: record, limit: q.limit, needed: q.rounds.needed, lock: newSignal(), counted: make(chan struct{})}
	g.lock.raise()
	g.strings.lengths = map[uint64]uint64{}
	g.allowance = g.allowanceAt(amount{})
	return g
}

// cacheRecord returns the namespace that this quota limits, if that namespace evicts keys. Otherwise it returns nil.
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

// InCache reports whether the caller's namespace evicts keys.
func (c *Caller) InCache() bool {
	return slices.ContainsFunc(c.accounts(), func(a *account) bool { return a.data != nil && a.data.cache != nil })
}

// cacheReservation records how many keys and bytes one write or job may add to a cache. The zero value reserves
// nothing.
type cacheReservation struct {
	gate   *cacheGate
	growth amount
	// inFlight is this reservation's share of gate.inFlight, which sums up the keys and bytes of all running writes.
	// That sum excludes jobs, so the field is zero for a job.
	inFlight amount
}

// reserveInCache reserves room for a write in a cache. It waits for eviction if necessary. If the wait fails, it
// returns an error and gives up the whole reservation r, including any room in other quotas.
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

// reserve reserves room for a write. If there is no room, it waits for eviction. It returns false if there is still no
// room after maxEvictionWait.
func (g *cacheGate) reserve(growth *Growth, routers uint64, isJob bool, w *Wait) (r cacheReservation, ok bool) {
	if w != nil && w.StopsEviction {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.admit(growth, isJob), true
	}
	if isJob || len(g.lock) > 0 {
		if r, counted := g.tryReserve(growth, routers, isJob); counted == nil {
			return r, true
		}
	}
	if w == NoWait {
		return r, false
	}
	limit := time.Now().Add(maxEvictionWait)
	if !isJob {
		if !w.receive(g.lock, limit) {
			return r, false
		}
		defer g.lock.raise()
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

// tryReserve tries to admit a write, without waiting. Each router may add only a limited amount between two
// measurements of the namespace's size. If any of that amount is left, the write is admitted, however large it is.
// Otherwise tryReserve returns a channel that is closed after the next measurement.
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
	return g.admit(growth, isJob), nil
}

// admit reserves room for a write, whether or not any is left. The caller must hold the lock.
func (g *cacheGate) admit(growth *Growth, isJob bool) cacheReservation {
	r := cacheReservation{gate: g, growth: amount{growth.keys, growth.bytes + g.strings.extend(growth.offsets)}}
	if !isJob {
		r.inFlight = r.growth
		g.inFlight = g.inFlight.plus(r.growth)
	}
	return r
}

// All routers together may write g.allowance between two measurements of the namespace's size. usesUp divides that
// allowance into equal shares, for example one for each router. It reports whether "used" fills one share, in keys or
// in bytes. The caller must hold the lock.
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

// count measures the namespace's size, and evicts keys if it is over its quota. It then renews the allowance. It renews
// the allowance even if the measurement fails, so that one unavailable shard does not stop all writes.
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

// allowanceAt returns how much may be written to an evicting namespace before its size is measured again. The
// argument is the newly measured size, and g.size must still be the previous one. The caller must hold the lock.
//
// The namespace can be far above its quota, for example after the quota was lowered. Writes may then add at most half
// of what it has shrunk since the previous measurement. Writes thus continue, but the namespace still shrinks.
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

// stop releases all writes that are waiting for eviction. It is called when a new access policy has replaced the
// quota. No more eviction runs for the old quota, so the writes would wait in vain.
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
	return (limit.keys > 0 && a.keys > limit.keys) || (limit.bytes > 0 && a.bytes > limit.bytes)
}
