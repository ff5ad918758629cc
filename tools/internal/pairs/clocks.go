package pairs

import (
	"errors"
	"time"
)

// clockKind steps the clock of one store, or of all, until the faults end. In most cases the victim then restarts,
// because a process that has just started knows no other clock.
func clockKind(name string, step time.Duration, choose func(t *trial, victim *host) []*host) kind {
	return kind{name: name, stepsClocks: true, strike: func(t *trial, victim *host) error {
		for _, h := range choose(t, victim) {
			h.wasFarAhead = h.wasFarAhead || step > 0
			t.stepClock(h, step)
		}
		if restarts := pick(t, true, true, false); restarts {
			return t.kill(victim)
		}
		return nil
	}}
}

func oneClock(_ *trial, victim *host) []*host { return []*host{victim} }

func allClocks(t *trial, _ *host) []*host { return t.stores }

func skewClock(t *trial, h *host) error {
	t.stepClock(h, clockSkew)
	return nil
}

func (t *trial) stepClock(h *host, step time.Duration) {
	add := func(d time.Duration) {
		h.clockOffset += d
		t.siteErr = errors.Join(t.siteErr, h.SetClock(h.clockOffset))
	}
	add(step)
	t.lasts(func() { add(-step) })
}

// clocksAhead counts the clocks that have been far ahead.
func (t *trial) clocksAhead() (n int) {
	for _, h := range t.stores {
		if h.wasFarAhead {
			n++
		}
	}
	return n
}
