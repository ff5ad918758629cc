package sim

import (
	"strings"
)

// A shard's time, which decides when records expire, comes from its leaders' clocks. Clients cannot see that time, so
// the checker cannot know exactly when a record should expire. It checks two weaker rules:
//   - Once a client has seen that a record has expired, the record never reappears.
//   - No record is returned once the clocks of all simulated stores have passed its expiry.

// clock returns the simulated store's wall clock in ms, including its skew.
func (n *node) clock() uint64 { return uint64(int64(n.world.clock()) + n.skew) }

// elapsed returns the simulated store's monotonic clock in ms. It stands during a suspension.
func (n *node) elapsed() uint64 {
	return uint64((max(n.world.now, n.wakesAt) - n.suspendedFor) / millisecond)
}

// setClock sets the skew of the wall clock, in ms.
func (n *node) setClock(skew int64) {
	n.skew = skew
	n.world.leastSkew, n.world.mostSkew = min(n.world.leastSkew, skew), max(n.world.mostSkew, skew)
}

func (w *World) clock() uint64        { return clockAt(w.clockOffset + w.now) }
func (w *World) fastestClock() uint64 { return uint64(int64(w.clock()) + w.mostSkew) }

func clockAt(t Time) uint64 { return 1_700_000_000_000 + uint64(t/millisecond) }

// slowestAt returns a lower bound on what any simulated store's clock has shown since the true time t. Clocks can be
// set back. So it assumes that a clock was as far behind as any clock has been in this run.
func (w *World) slowestAt(t Time) uint64 {
	return uint64(int64(clockAt(w.clockOffset+t)) + w.leastSkew)
}

// useExpiringKey turns o into a random get, put or delete of a special key. Each simulated shard has one such key,
// which clients write with TTLs.
func (c *client) useExpiringKey(o *operation) {
	w := c.world
	o.key = expiringKey(o.shard)
	o.kind = pick(w, get, get, get, put, put, remove)
	if o.kind == put && w.odds(0.8) {
		o.ttl = uint64(1 + w.rng.IntN(60))
	}
	if s, ok := c.known[o.key]; ok && o.kind != get && w.odds(0.4) {
		c.condition(o, s)
	}
}

func isExpiringKey(key string) bool { return strings.HasSuffix(key, "/t}") }

// mayHaveExpired reports whether a written value has expired according to the fastest clock among the simulated
// stores.
func (x *Checker) mayHaveExpired(e *effect) bool {
	return e != nil && e.expiry != 0 && e.expiry <= x.world.fastestClock()
}

// checkNotExpired fails the run if a client's operation returned a value that had expired before the operation began.
// A value counts as expired if even the slowest clock says so, or if a client has already seen it expire.
func (x *Checker) checkNotExpired(o *operation, e *effect, at, expired uint64) {
	slowest := x.world.slowestAt(o.began)
	switch {
	case e.expiry == 0:
	case at <= expired:
		x.world.fail("%v shows %q at sequence %d, which was shown to have expired before it began", o, e.value, at)
	case e.expiry <= slowest:
		x.world.fail("%v shows %q, which expired %d ms before it began by the slowest clock", o, e.value, slowest-e.expiry)
	}
}

// mayReap reports whether the key's record has expired at the given time on the shard's clock. If so, the shard may
// delete the record without a request from a client.
func (h *history) mayReap(k *keyHistory, time uint64) bool {
	if len(k.changes) == 0 {
		return false
	}
	e := h.at(k.changes[len(k.changes)-1])
	return e.expiry != 0 && e.expiry <= time
}

// unevenClocks gives each simulated store's clock a random skew. It runs before the first election.
func unevenClocks(w *World) {
	for _, n := range w.nodes {
		n.setClock(pick[int64](w, -200, -100, 100, 200))
	}
}

// slowClock is a scenario that checks that an expired record does not reappear under a leader with a slower clock. A
// client writes a record with a TTL, and reads it after it has expired. The leader is then cut off, and the client
// reads the record from the new leader, with no write in between.
func slowClock(w *World) {
	for range 4 {
		w.advance(w.between(20*millisecond, 100*millisecond))
		w.stopClients()
		leader, _ := w.roles()
		if leader == nil {
			break
		}
		ttl := uint64(w.between(5, 40))
		w.doOnExpiringKey(leader, &operation{kind: put, ttl: ttl})
		// Stall the applier, so that the expired record is not removed.
		leader.stall(applierLoop, Time(ttl)*millisecond+50*millisecond)
		w.advance(Time(ttl)*millisecond + w.between(0, 5*millisecond))
		w.doOnExpiringKey(leader, &operation{kind: get})
		if w.odds(0.3) {
			leader.setClock(int64(w.between(0, 400)) - 200)
		}
		w.network.isolate(leader.id)
		w.until(400*millisecond, func() bool { return w.leader(targetShard) != leader })
		if successor := w.leader(targetShard); successor != nil {
			for range 10 {
				w.doOnExpiringKey(successor, &operation{kind: get})
			}
		}
		w.network.heal()
		w.resumeClients()
	}
	w.resumeClients()
}

// doOnExpiringKey sends an operation to the given simulated store, and waits for it to end. The operation goes to the
// one key of targetShard that clients write with TTLs.
func (w *World) doOnExpiringKey(n *node, o *operation) {
	c := newClient(w, 1000)
	c.pinnedStore = n.id
	o.shard, o.key = targetShard, expiringKey(targetShard)
	ended := false
	c.do(o, func(*operation) { ended = true })
	w.until(deadline, func() bool { return ended })
}

// stopClients lets the clients finish their operations and start no new ones.
func (w *World) stopClients() {
	for _, c := range w.clients {
		c.stopped = true
	}
	w.advance(30 * millisecond)
}

func (w *World) resumeClients() {
	for _, c := range w.clients {
		c.stopped = false
		if c.idle {
			c.idle = false
			c.next()
		}
	}
}
