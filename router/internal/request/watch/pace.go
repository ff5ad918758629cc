package watch

import "time"

// pace slows down the requests for a shard's changes while no watch selects any of them (F14). Otherwise the router
// would ask a busy shard after each batch of writes, which adds about a tenth to the cost of those writes.
type pace struct {
	wanted     bool // some watch was interested in the shard's latest batch of changes
	lastWanted time.Time
}

// pauseAfter returns how long to wait before requesting more changes from a shard. The router pauses to save CPU time
// while no watch wants the shard's changes. It does not pause after a response of the maximum size, because it might
// then never catch up.
//
// The pauses of all shards end at the same instants, so that the requests to one store can share a message.
func (p *pace) pauseAfter(bytes, fullBytes int, now time.Time) time.Duration {
	if p.wanted {
		p.wanted, p.lastWanted = false, now
	}
	if bytes == 0 || bytes >= fullBytes || now.Sub(p.lastWanted) <= promptTime {
		return 0
	}
	return now.Truncate(unwantedEvery).Add(unwantedEvery).Sub(now)
}
