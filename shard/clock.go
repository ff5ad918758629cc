package shard

// leaderClock is the time that a leader stamps on its entries (R34): the wall clock at its
// election plus the monotonic time since. It never falls behind the shard's time.
type leaderClock struct {
	wall, elapsed func() uint64 // ms
	latest        func() uint64 // upper bound from the clocks of other stores

	base  uint64 // the time at since
	since uint64 // a reading of elapsed
	floor uint64 // the highest time returned or applied
}

// begin sets the clock at an election.
func (c *leaderClock) begin() { c.base, c.since = max(c.wall(), c.floor), c.elapsed() }

// now is the leader's time. It is capped by the clocks of other stores, because a record that
// expires early is lost.
func (c *leaderClock) now() uint64 {
	c.floor = max(c.floor, min(c.base+c.elapsed()-c.since, c.latest()))
	return c.floor
}

// learn advances the clock to the shard's time if it is behind.
func (c *leaderClock) learn(shard uint64) {
	if shard > max(c.floor, c.base+c.elapsed()-c.since) {
		c.base, c.since = shard, c.elapsed()
	}
	c.floor = max(c.floor, shard)
}

// Now is the time by which a leader decides expiry. It is valid only on the leader.
func (r *Replica) Now() uint64 { return r.writes.clock.now() }
