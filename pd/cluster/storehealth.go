package cluster

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// storeHealth tracks whether a store is flapping or slow.
type storeHealth struct {
	// arrivals holds the times at which the store's heartbeats began or resumed, the oldest first. It keeps only the
	// last flapArrivals entries.
	arrivals []time.Time
	// lagging and the next two fields track whether the store is slow:
	//   - "lagging" is set if the store's last report showed slow writes.
	//   - "since" is when "lagging" last changed.
	//   - "judged" is set if the store counts as slow. It follows "lagging" once that has not changed for slowAfter.
	lagging bool
	since   time.Time
	judged  bool
}

// recordConnect notes that the store has begun to send heartbeats, or has resumed them after a gap.
func (h *storeHealth) recordConnect(now time.Time) {
	h.arrivals = append(h.arrivals, now)
	if len(h.arrivals) > flapArrivals {
		h.arrivals = slices.Delete(h.arrivals, 0, 1)
	}
}

// lastArrival returns when the store's heartbeats last began or resumed. The store must have reported at least once.
func (h *storeHealth) lastArrival() time.Time { return h.arrivals[len(h.arrivals)-1] }

func (h *storeHealth) unsteady(now time.Time) bool {
	return len(h.arrivals) == flapArrivals &&
		h.arrivals[flapArrivals-1].Sub(h.arrivals[0]) < flapTime &&
		now.Sub(h.arrivals[flapArrivals-1]) < flapTime
}

// recordLatency decides whether the store counts as slow. It compares the store's write latency with the median of
// all stores. The decision changes only once the latency has stayed high, or stayed normal, for the duration
// slowAfter.
func (h *storeHealth) recordLatency(took, median time.Duration, now time.Time) {
	if lagging := took > slowest && took > slowTimes*median; lagging != h.lagging {
		h.lagging, h.since = lagging, now
	}
	if now.Sub(h.since) >= slowAfter {
		h.judged = h.lagging
	}
}

func (h *storeHealth) slow(time.Time) bool { return h.judged }

func (v *View) updateHealth(s *store, report *pdpb.StoreReport, now time.Time) {
	if report.Stats == nil {
		return
	}
	s.storeHealth.recordLatency(micros(report.Stats.WriteMicros), v.medianWrite, now)
}

func micros(n uint64) time.Duration { return time.Duration(n) * time.Microsecond }

func (v *View) updateMedianWrite() {
	var all []uint64
	for _, s := range v.stores {
		if s.stats != nil {
			all = append(all, s.stats.WriteMicros)
		}
	}
	slices.Sort(all)
	if len(all) > 0 {
		v.medianWrite = micros(all[(len(all)-1)/2])
	}
}

// traffic holds the load of a shard's leader, smoothed over about ten seconds.
type traffic struct {
	leader uint64 // the replica whose counters were last seen
	at     time.Time
	served work.Units
	// heat is in request units per second.
	heat float64
}

// observe updates the load from the counters in a leader's report. The first report of a new leader
// leaves it unchanged, because there are no earlier counters to compare it with.
func (t *traffic) observe(r *pdpb.ReplicaReport, now time.Time) {
	elapsed, served := now.Sub(t.at).Seconds(), work.Served(r.ReadsServed+r.WritesServed, r.ExtraWork)
	if t.leader == r.Peer && served >= t.served && elapsed > 0 {
		t.heat += min(1, elapsed/10) * ((served-t.served).Requests()/elapsed - t.heat)
	}
	t.leader, t.at, t.served = r.Peer, now, served
}
