package store

// spareProcessor stands in for the free core of R101 in a store that has only one. While pages keep that core busy and
// other tenants use the store, Go gets a second processor, and the kernel interrupts a page for the other requests. It is
// taken back afterwards, because it makes all requests a little more expensive.
//
// The ticker owns it.
type spareProcessor struct {
	// add changes GOMAXPROCS. It is nil in the simulator, and with Config.NoReadBoost.
	add   func(int)
	added bool
	// These count the ticks in a row that have found such pages, or none.
	busyTicks, idleTicks int
}

func (p *spareProcessor) tick(q *readQueue) {
	if p.add == nil {
		return
	}
	if q.hasSharedPages() {
		p.busyTicks, p.idleTicks = p.busyTicks+1, 0
	} else {
		p.busyTicks, p.idleTicks = 0, p.idleTicks+1
	}
	switch {
	case !p.added && p.busyTicks >= spareAfterTicks && q.cores() == 1:
		p.added = true
		p.add(1)
	case p.idleTicks >= spareForTicks:
		p.close()
	}
}

func (p *spareProcessor) close() {
	if p.added {
		p.added = false
		p.add(-1)
	}
}
