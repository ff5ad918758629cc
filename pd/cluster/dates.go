package cluster

import (
	"maps"
	"time"
)

// Dates interprets the Unix times in etcd's records. The clock that wrote one may have been wrong, and so may this
// driver's clock.
//
// When a date is first seen within nearDate of this driver's clock or of the other processes' clocks, it is pinned to
// the monotonic clock. No later step of a wall clock moves it. A distant date is not pinned, so that a wrong clock
// leaves no trace.
//
// The zero value is ready for use. Its methods are not safe for concurrent use.
type Dates struct {
	// OthersAhead is how far the median clock of the other processes is ahead of this driver's clock.
	OthersAhead time.Duration
	pinned      map[int64]time.Time
}

// Until returns the time that is left until a date. It is negative if the date has passed.
func (d *Dates) Until(ms int64, now time.Time) time.Duration {
	if at, pinned := d.pinned[ms]; pinned {
		return at.Sub(now)
	}
	date := time.UnixMilli(ms)
	left := date.Sub(now)
	if byOthers := date.Sub(now.Add(d.OthersAhead)); byOthers.Abs() < left.Abs() {
		left = byOthers
	}
	if left.Abs() <= nearDate {
		d.pin(ms, now.Add(left), now)
	}
	return left
}

// Age returns the time since an event. A date in the future must not prolong what follows the event: a near one
// counts from now, and a distant one counts as long past.
func (d *Dates) Age(ms int64, now time.Time) time.Duration {
	left := d.Until(ms, now)
	if left > 0 && left <= nearDate {
		d.pin(ms, now, now)
		return 0
	}
	return left.Abs()
}

func (d *Dates) pin(ms int64, at, now time.Time) {
	if d.pinned == nil {
		d.pinned = map[int64]time.Time{}
	}
	// Age may have moved a date back by nearDate. A date that is dropped here is distant even then.
	maps.DeleteFunc(d.pinned, func(_ int64, old time.Time) bool { return now.Sub(old) > 2*nearDate })
	d.pinned[ms] = at
}

// PinDates pins the [Dates] of recent replacements and losses, which might otherwise first be read after a step of
// the clocks. Call it regularly.
func (v *View) PinDates(othersAhead time.Duration, now time.Time) {
	v.dates.OthersAhead = othersAhead
	for _, s := range v.stores {
		v.dates.Age(s.record.ReplacedAtMs, now)
	}
	for _, sh := range v.shards {
		v.recentLosses(sh.record, now)
	}
}

// Age returns the time since an event in one of etcd's records, as [Dates.Age] does.
func (in Inspector) Age(ms int64) time.Duration { return in.view.dates.Age(ms, in.now) }
