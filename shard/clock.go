package shard

import "sync/atomic"

// leaderClock is the time that a leader stamps on its entries (R34). That is the wall clock at the election, plus the
// monotonic time since the election. The clock never falls behind the latest timestamp that the replica has applied.
//
// Only the goroutine that owns the replica sets the clock. Any goroutine may read it, and the readings never
// decrease.
type leaderClock struct {
	wall, elapsed func() uint64 // the wall clock and the monotonic clock, in ms
	latest        func() uint64 // an upper bound on the leader's time, derived from other stores' clocks

	// The following fields are accessed atomically.
	// Adding "offset" to the monotonic clock, elapsed(), gives the leader's time. The addition may wrap around.
	offset uint64
	floor  uint64 // the highest time that the clock has returned or seen in an applied entry
}

// begin is called when the replica becomes leader. It sets the clock to the wall clock, but never below a time that
// the clock has already returned or seen.
func (c *leaderClock) begin() { c.set(max(c.wall(), atomic.LoadUint64(&c.floor))) }

// now returns the leader's time, but keeps it from running far ahead of the other stores' clocks. Otherwise a leader
// with a fast clock would expire records too early, and so lose data.
func (c *leaderClock) now() uint64 { return c.raiseFloor(min(c.uncapped(), c.latest())) }

// learn makes sure that the clock is not behind the shard's time, which is the latest timestamp in the applied
// entries.
func (c *leaderClock) learn(shard uint64) {
	if shard > max(atomic.LoadUint64(&c.floor), c.uncapped()) {
		c.set(shard)
	}
	c.raiseFloor(shard)
}

func (c *leaderClock) set(ms uint64) { atomic.StoreUint64(&c.offset, ms-c.elapsed()) }

func (c *leaderClock) uncapped() uint64 { return atomic.LoadUint64(&c.offset) + c.elapsed() }

// raiseFloor makes sure that the clock never again returns a time below ms. It returns the resulting lower bound,
// c.floor.
func (c *leaderClock) raiseFloor(ms uint64) uint64 {
	for {
		floor := atomic.LoadUint64(&c.floor)
		if ms <= floor || atomic.CompareAndSwapUint64(&c.floor, floor, ms) {
			return max(ms, floor)
		}
	}
}

// Now returns the leader's current time, which determines whether keys have expired. It is valid only on the leader.
// Unlike the other methods, it may be called by any goroutine.
func (r *Replica) Now() uint64 { return r.writes.clock.now() }
