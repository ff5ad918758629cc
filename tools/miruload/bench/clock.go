package bench

import "time"

// These constants help to fit the benchmark into its time limit. They estimate the time spent outside the
// measurements:
//   - "overhead" is the time to start, fill and stop one cluster.
//   - "warmup" is the warm-up before each measurement.
//   - "between" is the time lost between two measurements.
//
// Rough estimates are enough, because the remaining time is divided up again before each measurement.
const (
	overhead = 8 * time.Second
	warmup   = 1500 * time.Millisecond
	between  = 200 * time.Millisecond
)

// minWindow and maxWindow bound the duration of one measurement. A shorter measurement would give imprecise CPU
// figures, because the kernel counts CPU time in steps of 10 ms.
const (
	minWindow = time.Second
	maxWindow = 15 * time.Second
)

// clock divides the benchmark's total time limit, Config.Budget, among the measurements.
type clock struct {
	deadline time.Time
	starts   int // the number of clusters still to be started
	jobs     int // the number of measurements still to be made
}

func newClock(now time.Time, budget time.Duration, visits []visit) *clock {
	c := &clock{deadline: now.Add(budget), starts: len(visits)}
	for _, v := range visits {
		c.jobs += len(v.jobs)
	}
	return c
}

// window returns how long the next measurement may last, based on an equal share of the remaining time.
func (c *clock) window(now time.Time) time.Duration {
	left := c.deadline.Sub(now) - time.Duration(c.starts)*overhead
	each := left/time.Duration(max(c.jobs, 1)) - warmup - between
	return min(max(each, minWindow), maxWindow).Truncate(10 * time.Millisecond)
}

// The method "needs" returns the estimated time to finish the benchmark. The argument is the assumed duration of each
// remaining measurement.
func (c *clock) needs(window time.Duration) time.Duration {
	return time.Duration(c.starts)*overhead + time.Duration(c.jobs)*(window+warmupFor(window)+between)
}

// warmupFor returns the warm-up time for a measurement of the given duration. A measurement shorter than minWindow
// gets a shorter warm-up, because its figures are unreliable anyway.
func warmupFor(window time.Duration) time.Duration {
	if window < minWindow {
		return window
	}
	return warmup
}
