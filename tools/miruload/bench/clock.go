package bench

import "time"

// Estimated overhead per contender (start, fill, stop) and per job. Errors do not add up,
// because the window is recomputed for each job.
const (
	overhead = 8 * time.Second
	warmup   = 1500 * time.Millisecond
	between  = 200 * time.Millisecond
)

// Bounds of a window. CPU time is counted in ticks of 10 ms for each process:
// in a second that is 1 % or less.
const (
	minWindow = time.Second
	maxWindow = 15 * time.Second
)

// clock divides the time budget among the jobs.
type clock struct {
	deadline time.Time
	starts   int // of contenders, still to come
	jobs     int // still to be measured
}

func newClock(now time.Time, budget time.Duration, rounds int, all []contender) *clock {
	c := &clock{deadline: now.Add(budget)}
	for _, one := range all {
		c.starts += rounds
		c.jobs += rounds * len(one.jobs())
	}
	return c
}

// window is how long the next job may be measured.
func (c *clock) window(now time.Time) time.Duration {
	left := c.deadline.Sub(now) - time.Duration(c.starts)*overhead
	each := left/time.Duration(max(c.jobs, 1)) - warmup - between
	return min(max(each, minWindow), maxWindow).Truncate(10 * time.Millisecond)
}

// least is the shortest time that the whole can take.
func (c *clock) least() time.Duration {
	return time.Duration(c.starts)*overhead + time.Duration(c.jobs)*(minWindow+warmup+between)
}
