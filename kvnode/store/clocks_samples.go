package store

import (
	"math"

	"github.com/miruvor/miruvor/kvnode/transport"
)

// clockSample is what a message proves about its sender's clock. That clock leads this store's monotonic clock by at
// least "ahead" ms, because a delay can only make it look behind. It leads by at most roundTrip more.
type clockSample struct {
	ahead, roundTrip int64
}

// unmeasured is the round trip of a message without an echo. It exceeds every difference of clocks, and does not
// overflow in a sum with one.
const unmeasured = math.MaxInt64 / 2

func (s clockSample) atMost() int64 { return s.ahead + s.roundTrip }

// merge combines the tighter bounds of two samples.
func (s clockSample) merge(other clockSample) clockSample {
	return clockSample{max(s.ahead, other.ahead), min(s.roundTrip, other.roundTrip)}
}

// clockSamples holds the latest samples of another store's clock, one per tick.
//
// Heartbeats measure their own round trip. Each has a stamp from its sender's monotonic clock. It also echoes the last
// stamp in the other direction, plus the time for which the sender has held that stamp.
type clockSamples struct {
	last   [8]clockSample
	n      int
	newest uint64 // the tick of the newest sample
	sentMs uint64 // the clock in the newest message
	// stamp is that of the newest message, which has arrived at arrivedMs. A vote carries none.
	stamp, arrivedMs uint64
	// trusted is the other store's [clockStatus.trusted], if hasTrusted is set.
	trusted    int64
	hasTrusted bool
}

// stampAt returns the stamp for a time of the monotonic clock. It is never zero.
func stampAt(elapsedMs uint64) uint64 { return elapsedMs + 1 }

// note records the clock in a message that has arrived at elapsedMs.
func (r *clockSamples) note(m *transport.Envelope, elapsedMs, tick uint64, maxSkew int64) {
	s := clockSample{int64(m.Clock) - int64(elapsedMs), roundTripOf(m.Echo, elapsedMs)}
	if r.n > 0 && (m.Clock+uint64(maxSkew) < r.sentMs || s.ahead-maxSkew > r.best().atMost()) {
		r.n = 0 // The clock has stepped, so the earlier samples no longer bound it.
	}
	r.sentMs, r.stamp, r.arrivedMs = m.Clock, m.Stamp, elapsedMs
	r.add(s, tick)
	r.trusted, r.hasTrusted = int64(m.AgreedTime)-int64(elapsedMs), m.AgreedTime != 0
}

// roundTripOf measures an echo that has arrived at elapsedMs. Rounding can put it 1 ms into the future. If it is
// further ahead, its stamp is from before a restart or a suspension of this store.
func roundTripOf(echo, elapsedMs uint64) int64 {
	ms := int64(stampAt(elapsedMs)) - int64(echo)
	if echo == 0 || ms < -1 {
		return unmeasured
	}
	return max(0, ms)
}

// echo returns Envelope.Echo for a heartbeat to the other store.
func (r *clockSamples) echo(elapsedMs uint64) uint64 {
	if !r.measuresDelay() {
		return 0
	}
	return r.stamp + elapsedMs - r.arrivedMs
}

func (r *clockSamples) measuresDelay() bool { return r.stamp != 0 }

// add merges the samples of one tick. Otherwise one burst of delayed heartbeats could push all good samples out of
// r.last.
func (r *clockSamples) add(s clockSample, tick uint64) {
	if r.n > 0 && r.newest == tick {
		newest := &r.last[(r.n-1)%len(r.last)]
		*newest = newest.merge(s)
		return
	}
	r.last[r.n%len(r.last)] = s
	r.n++
	r.newest = tick
}

// best merges all samples. There must be one.
func (r *clockSamples) best() clockSample {
	best := r.last[0]
	for _, s := range r.last[1:min(r.n, len(r.last))] {
		best = best.merge(s)
	}
	return best
}

// reading estimates how far the other store's clock is ahead. Of the values that the samples allow, it takes the
// nearest to the trusted time, so that a delay never moves that time.
func (r *clockSamples) reading(trusted *int64) int64 {
	best := r.best()
	if trusted == nil {
		return best.ahead
	}
	return min(max(*trusted, best.ahead), best.atMost())
}

// looksBehindByDelay reports whether the clock seems too far behind "own", and a long round trip can explain that.
func (r *clockSamples) looksBehindByDelay(own, maxSkew int64) bool {
	best := r.best()
	return r.measuresDelay() && best.roundTrip > maxSkew && own-best.ahead > maxSkew && own-best.atMost() <= maxSkew
}

// confirms reports whether the clock backs the given one, and cannot be far ahead of it whatever the delay.
func (r *clockSamples) confirms(clock, maxSkew int64) bool {
	return distance(r.best().atMost(), clock) <= maxSkew
}
