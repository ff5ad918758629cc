package backup

import (
	"fmt"
	"time"
)

// deltaClock dates the deltas of a backup process (B19). A date only names a state for restores. Numbers order the
// deltas, and their uptimes decide what is pruned.
//
// A delta has the time of the router that made its cut. If this machine's clock disagrees, the one that continues the
// dates so far wins. So a step of one clock misdates nothing, and routers that take turns do not make the dates jump.
type deltaClock struct {
	// wall reads this machine's wall clock, and uptime a monotonic one.
	wall   func() time.Time
	uptime func() time.Duration
	// headAt is the uptime at which the process wrote or found the newest delta.
	headAt time.Duration
	// err is set while the two clocks disagree.
	err error
}

func newDeltaClock() deltaClock {
	began := time.Now()
	return deltaClock{wall: time.Now, uptime: func() time.Duration { return time.Since(began) }}
}

// date returns the time for the delta after head, which may be nil. Its cut was requested at the uptime "asked", and
// has just arrived with the time ofRouter. The result is after head's time, unless the clocks were set back.
func (c *deltaClock) date(head *Delta, ofRouter time.Time, asked time.Duration) time.Time {
	date, local, now := ofRouter, c.wall().Truncate(time.Millisecond), c.uptime()
	c.err = nil
	if ahead := local.Sub(ofRouter); ahead < -clockTolerance || ahead > now-asked+clockTolerance {
		c.err = fmt.Errorf("the clocks of the backup process and of a router differ by %v: correct the wrong one", ahead.Abs().Round(time.Second))
	}
	if head == nil {
		return date
	}
	if expected := head.Time.Add(now - c.headAt); c.err != nil && local.Sub(expected).Abs() < ofRouter.Sub(expected).Abs() {
		date = local
	}
	// Two routers can differ by this much while both agree with this machine.
	if behind := head.Time.Sub(date); behind >= 0 && behind <= 2*clockTolerance {
		return head.Time.Add(time.Millisecond)
	}
	return date
}
