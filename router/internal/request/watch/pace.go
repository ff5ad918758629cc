package watch

import "time"

// pace slows down the requests for a shard's changes while no watch selects any of them (F14). On a busy shard,
// fetching a page after each batch of writes costs about a tenth as much as the writes themselves.
type pace struct {
	wanted     bool // some watch has selected a change of the current page
	lastWanted time.Time
}

// pauseAfter returns how long to wait after a page of the given size. The pauses of all cursors end at the same
// instants, so that their requests to a store share a message. There is no pause after a full page, because the
// cursor might otherwise never catch up.
func (p *pace) pauseAfter(bytes, fullBytes int, now time.Time) time.Duration {
	if p.wanted {
		p.wanted, p.lastWanted = false, now
	}
	if bytes == 0 || bytes >= fullBytes || now.Sub(p.lastWanted) <= promptTime {
		return 0
	}
	return now.Truncate(unwantedEvery).Add(unwantedEvery).Sub(now)
}
