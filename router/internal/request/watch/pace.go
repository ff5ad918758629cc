package watch

import "time"

// pace spaces out the pages of a shard whose changes no watch wants (F14). A page for each batch
// of a busy shard costs about a tenth as much as its writes.
type pace struct {
	wanted     bool // some watch has selected a change of the current page
	lastWanted time.Time
}

// pauseAfter returns how long to wait after a page of some size. All cursors wait for the same
// instants, so that they share their messages to a store. There is no pause after a full page, or
// the cursor could fall behind for good.
func (p *pace) pauseAfter(bytes, fullBytes int, now time.Time) time.Duration {
	if p.wanted {
		p.wanted, p.lastWanted = false, now
	}
	if bytes == 0 || bytes >= fullBytes || now.Sub(p.lastWanted) <= promptTime {
		return 0
	}
	return now.Truncate(unwantedEvery).Add(unwantedEvery).Sub(now)
}
