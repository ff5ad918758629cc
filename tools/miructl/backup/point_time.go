package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Latest is the time that selects the state which was written last, whatever its date.
var Latest = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// period is a part of a chain in which the times of the deltas ascend. A chain is one period unless clocks were set
// back (B19). The times of periods can then overlap, also between chains.
type period struct {
	chain       *Chain
	first, last uint64
	from, to    time.Time
}

// periodsOf returns the periods of all chains, the one that was written last first.
func periodsOf(chains []*Chain) (periods []period) {
	for _, c := range slices.Backward(chains) {
		last, to := c.Last.Number, c.Last.Time
		for _, d := range c.setBack {
			periods = append(periods, period{c, d.Number, last, d.Time, to})
			last, to = d.Number-1, d.SetBackFrom
		}
		periods = append(periods, period{c, c.First.Number, last, c.First.Time, to})
	}
	return periods
}

// PointAt returns the restorable state with the latest time that is not after the given one.
func PointAt(ctx context.Context, chains []*Chain, at time.Time) (*Point, error) {
	var best *Point
	var failure error
	var failedFrom time.Time
	for _, s := range periodsOf(chains) {
		if s.from.After(at) || s.to.Before(failedFrom) || (best != nil && s.to.Before(best.Last.Time)) {
			continue
		}
		switch p, err := s.pointAt(ctx, at); {
		case errors.Is(err, ErrNoBackup):
		case at.Equal(Latest):
			return p, err
		case err == nil:
			best = nearer(best, p, at)
		case s.from.After(failedFrom):
			failure, failedFrom = err, s.from
		}
	}
	switch {
	// An unreadable period may hold the requested state, so an older state must not stand in for it.
	case failure != nil && (best == nil || !best.Last.StandsFor(at)):
		return nil, failure
	case best != nil:
		return best, nil
	}
	for _, c := range chains {
		if len(c.Bases) > 0 {
			return nil, fmt.Errorf("%w of that time in %s: the oldest is of %s", ErrNoBackup, c.at, c.Bases[0].Time.Format(TimeFormat))
		}
	}
	return nil, fmt.Errorf("%w yet: the first base is not complete", ErrNoBackup)
}

// pointAt returns the period's last state at or before the given time. If damaged deltas follow the end of the chain,
// it fails for any later time, because they might hold the requested state.
func (s period) pointAt(ctx context.Context, at time.Time) (*Point, error) {
	c := s.chain
	p, err := c.point(ctx, pointLimit{last: s.last, at: at, datedFrom: s.first})
	if err == nil && c.damagedEnd != nil && s.last == c.Last.Number && at.After(s.to) {
		return nil, withLastTime(c.damagedEnd, c.Last)
	}
	return p, err
}

// nearer chooses between the points that two periods have for a time. The first may be nil.
func nearer(a, b *Point, at time.Time) *Point {
	if a == nil {
		return b
	}
	if b.Last.Time.After(a.Last.Time) {
		a, b = b, a
	}
	if b.Last.StandsFor(at) && !a.Last.Time.Equal(at) {
		a.Alternative = b.Last
	}
	return a
}

// StandsFor reports whether a later time is as near to the delta as a backup without a gap guarantees: within two
// intervals, or two seconds if that is more.
func (d *Delta) StandsFor(at time.Time) bool {
	return at.Sub(d.Time) <= 2*max(time.Second, d.Interval())
}

// pointLimit says where a point ends: at the delta "last", or before the first one whose time is after "at".
type pointLimit struct {
	last uint64
	at   time.Time
	// datedFrom is the first delta of the period. The times of earlier ones do not matter.
	datedFrom uint64
}

func (l pointLimit) includes(number uint64, t time.Time) bool {
	return number <= l.last && (number < l.datedFrom || !t.After(l.at))
}
