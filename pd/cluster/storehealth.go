package cluster

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// storeHealth tracks whether a store is flapping or slow.
type storeHealth struct {
	// arrivals has the most recent times, up to flapArrivals, at which the store's heartbeat stream began or resumed.
	// The newest is last.
	arrivals []time.Time
	// lagging is set if the store's writes took too long at its last report. The field since is the time at which
	// that flag last changed. The field judged is set while the store counts as slow.
	lagging bool
	since   time.Time
	judged  bool
}

// recordConnect records a new or resumed stream.
func (h *storeHealth) recordConnect(now time.Time) {
	h.arrivals = append(h.arrivals, now)
	if len(h.arrivals) > flapArrivals {
		h.arrivals = slices.Delete(h.arrivals, 0, 1)
	}
}

// lastArrival returns the time since which the store has reported without a break. The store must have reported at
// least once.
func (h *storeHealth) lastArrival() time.Time { return h.arrivals[len(h.arrivals)-1] }

func (h *storeHealth) unsteady(now time.Time) bool {
	return len(h.arrivals) == flapArrivals &&
		h.arrivals[flapArrivals-1].Sub(h.arrivals[0]) < flapTime &&
		now.Sub(h.arrivals[flapArrivals-1]) < flapTime
}

// recordLatency compares the store's write latency with the median of all stores.
func (h *storeHealth) recordLatency(took, median time.Duration, now time.Time) {
	if lagging := took > slowest && took > slowTimes*median; lagging != h.lagging {
		h.lagging, h.since = lagging, now
	}
	if now.Sub(h.since) >= slowAfter {
		h.judged = h.lagging
	}
}

func (h *storeHealth) slow(time.Time) bool { return h.judged }

// updateHealth updates a store's health from its report.
func (v *View) updateHealth(s *store, report *pdpb.StoreReport, now time.Time) {
	if report.Stats == nil {
		return
	}
	s.storeHealth.recordLatency(micros(report.Stats.WriteMicros), v.medianWrite, now)
}

func micros(n uint64) time.Duration { return time.Duration(n) * time.Microsecond }

// updateMedianWrite computes the median write latency of the stores.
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

// traffic holds the reads and writes per second that a shard's leader serves, smoothed over about ten seconds.
type traffic struct {
	leader        uint64 // the replica whose counters were last seen
	at            time.Time
	readsServed   uint64
	writesServed  uint64
	reads, writes float64
}

// observe updates the rates from a leader's counters. A new leader resets the baseline.
func (t *traffic) observe(r *pdpb.ReplicaReport, now time.Time) {
	elapsed := now.Sub(t.at).Seconds()
	if same := t.leader == r.Peer && r.ReadsServed >= t.readsServed && r.WritesServed >= t.writesServed; same && elapsed > 0 {
		part := min(1, elapsed/10)
		t.reads += part * (float64(r.ReadsServed-t.readsServed)/elapsed - t.reads)
		t.writes += part * (float64(r.WritesServed-t.writesServed)/elapsed - t.writes)
	}
	t.leader = r.Peer
	t.at = now
	t.readsServed = r.ReadsServed
	t.writesServed = r.WritesServed
}
