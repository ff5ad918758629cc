package shard

import "sync/atomic"

// leaderClock is the time that a leader stamps on its entries (R34). That is the wall clock at the election, plus the
// monotonic time since the election. The clock never falls behind the shard's time.
//
// Only the replica's owner sets the clock. Any goroutine may read it, and the readings never decrease.
type leaderClock struct {
	wall, elapsed func() uint64 // the wall clock and the monotonic clock, in ms
	latest        func() uint64 // upper bound from the clocks of other stores

	// Accessed atomically.
	offset uint64 // the leader's time minus elapsed(), modulo 2^64
	floor  uint64 // the highest time returned or applied
}

// begin sets the clock at an election.
func (c *leaderClock) begin() { c.set(max(c.wall(), atomic.LoadUint64(&c.floor))) }

// now returns the leader's time. The clocks of other stores cap it, because a clock that runs ahead would expire
// records early, and they would be lost.
func (c *leaderClock) now() uint64 { return c.raiseFloor(min(c.uncapped(), c.latest())) }

// learn advances the clock to the shard's time if it is behind.
func (c *leaderClock) learn(shard uint64) {
	if shard > max(atomic.LoadUint64(&c.floor), c.uncapped()) {
		c.set(shard)
	}
	c.raiseFloor(shard)
}

func (c *leaderClock) set(ms uint64) { atomic.StoreUint64(&c.offset, ms-c.elapsed()) }

func (c *leaderClock) uncapped() uint64 { return atomic.LoadUint64(&c.offset) + c.elapsed() }

// raiseFloor raises c.floor to at least the given time, and returns the new value.
func (c *leaderClock) raiseFloor(ms uint64) uint64 {
	for {
		floor := atomic.LoadUint64(&c.floor)
		if ms <= floor || atomic.CompareAndSwapUint64(&c.floor, floor, ms) {
			return max(ms, floor)
		}
	}
}

// Now is the time by which a leader decides expiry. It is valid only on the leader. Unlike the other
// methods, it may be called by any goroutine.
func (r *Replica) Now() uint64 { return r.writes.clock.now() }
