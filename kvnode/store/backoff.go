package store

// backoff spaces attempts by pauses that double, counted in a worker's ticks. The zero value allows an immediate
// attempt.
type backoff struct {
	pauseTicks int
	untilTick  uint64
}

func (b *backoff) isOver(now uint64) bool { return now >= b.untilTick }

// extend begins the next pause.
func (b *backoff) extend(now uint64, firstTicks, maxTicks int) {
	b.pauseTicks = min(max(2*b.pauseTicks, firstTicks), maxTicks)
	b.untilTick = now + uint64(b.pauseTicks)
}
