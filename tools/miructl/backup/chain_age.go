package backup

import (
	"context"
	"errors"
	"slices"
	"time"
)

// agedBase is a base with its age: the time for which backup processes have run between its delta and the newest one
// (B18). Each process measures its own epoch on the monotonic clock, so no step of a wall clock changes an age. The
// time between two epochs does not count, so a base is at least as old as its age says.
type agedBase struct {
	Base
	age time.Duration
}

// agesOf returns the bases of all chains, the oldest first.
func agesOf(ctx context.Context, chains []*Chain) (bases []agedBase, _ error) {
	var age time.Duration
	var later *Delta
	for _, c := range slices.Backward(chains) {
		for _, number := range slices.Backward(c.milestones()) {
			switch d, err := c.Delta(ctx, number); {
			case errors.Is(err, ErrDamaged):
				continue // No restore can begin at this delta, and skipping it only lowers the ages.
			case err != nil:
				return nil, err
			case later != nil && later.link.Epoch == d.link.Epoch:
				age += later.uptime() - d.uptime()
				later = d
			default:
				later = d
			}
			if i := slices.IndexFunc(c.Bases, func(b Base) bool { return b.Number == number }); i >= 0 {
				bases = append(bases, agedBase{c.Bases[i], age})
			}
		}
	}
	slices.Reverse(bases)
	return bases, nil
}

// milestones returns the numbers of the deltas that begin or end an epoch, or have a base, in ascending order.
func (c *Chain) milestones() (numbers []uint64) {
	last := c.Last.Number
	for _, t := range slices.Backward(c.epochs) {
		numbers = append(numbers, t.deltas[0], last)
		last = t.deltas[0] - 1
	}
	for _, b := range c.Bases {
		numbers = append(numbers, b.Number)
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// uptime is comparable only among the deltas of one epoch. Those without UptimeMs are counted instead, because a
// process begins at most one delta per interval.
func (d *Delta) uptime() time.Duration {
	if d.UptimeMs == nil {
		return time.Duration(d.Number) * d.Interval()
	}
	return time.Duration(*d.UptimeMs) * time.Millisecond
}
