package store

// backoff is an exponential backoff: the pause between attempts doubles each time. Pauses are measured in the
// worker's ticks. The zero value allows an immediate attempt.
type backoff struct {
	pauseTicks int
	untilTick  uint64
}

func (b *backoff) isOver(now uint64) bool { return now >= b.untilTick }

// extend starts the wait before the next attempt. The first wait lasts firstTicks, and each further wait twice as
// long as the last, up to maxTicks.
func (b *backoff) extend(now uint64, firstTicks, maxTicks int) {
	b.pauseTicks = min(max(2*b.pauseTicks, firstTicks), maxTicks)
	b.untilTick = now + uint64(b.pauseTicks)
}
