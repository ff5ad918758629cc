package watch

import "time"

// pace makes the router poll a shard less often while the shard's changes match no watch (F14). At full speed, the
// router polls a busy shard after each batch of writes. That adds about a tenth to the cost of those writes.
type pace struct {
	wanted     bool // some watch was interested in the shard's latest batch of changes
	lastWanted time.Time
}

// pauseAfter returns how long to wait before requesting more changes from a shard. There is no pause after a full
// response, because more changes are probably waiting.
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
