package bench

import "time"

// These are estimates of the overhead for each cluster (start, fill, stop) and for each measured load. Wrong
// estimates do not accumulate, because the measuring window is recomputed for each load.
const (
	overhead = 8 * time.Second
	warmup   = 1500 * time.Millisecond
	between  = 200 * time.Millisecond
)

// These bound the time for which one load is measured. CPU time is counted in ticks of 10 ms, so a window of a
// second keeps the error for each process at 1 % of a core.
const (
	minWindow = time.Second
	maxWindow = 15 * time.Second
)

// clock divides the time of Config.Budget among the loads to be measured.
type clock struct {
	deadline time.Time
	starts   int // the number of clusters still to be started
	jobs     int // the number of loads still to be measured
}

func newClock(now time.Time, budget time.Duration, visits []visit) *clock {
	c := &clock{deadline: now.Add(budget), starts: len(visits)}
	for _, v := range visits {
		c.jobs += len(v.jobs)
	}
	return c
}

// window returns how long the next load may be measured.
func (c *clock) window(now time.Time) time.Duration {
	left := c.deadline.Sub(now) - time.Duration(c.starts)*overhead
	each := left/time.Duration(max(c.jobs, 1)) - warmup - between
	return min(max(each, minWindow), maxWindow).Truncate(10 * time.Millisecond)
}

// needs returns how long the rest of the run takes if each remaining load is measured for the given duration.
func (c *clock) needs(window time.Duration) time.Duration {
	return time.Duration(c.starts)*overhead + time.Duration(c.jobs)*(window+warmupFor(window)+between)
}

// warmupFor returns the warm-up time before a measuring window. A window below minWindow gets a shorter warm-up,
// because such a run gives no reliable figures anyway.
func warmupFor(window time.Duration) time.Duration {
	if window < minWindow {
		return window
	}
	return warmup
}
