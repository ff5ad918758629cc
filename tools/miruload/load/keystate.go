package load

import (
	"slices"
	"sync"
)

// keyState holds what is known about the writes of one key, for verifying the reads of that key.
type keyState struct {
	writing chan struct{} // a semaphore that is held during each write of the key

	mu   sync.Mutex
	last uint64 // the sequence number of the last write that began
	// floor is the sequence number of the newest write that is known to have taken effect, because it was
	// acknowledged or a read has returned it.
	floor   uint64
	seen    uint64 // the sequence number of the newest write that a read has returned
	refused map[uint64]bool
	late    map[uint64]*late

	// The counter "ends" goes up whenever a read or write of this key succeeds. It serves as a logical clock, to tell
	// whether one operation ended before another began.
	ends uint64
	// The field "began" says when the key's latest write started. Time is measured here by counting the key's
	// successful reads and writes.
	began uint64
	// "shown" lists the sequence numbers of writes that had an unknown outcome, but whose values a read has since
	// returned. A write leaves the list once it is known to be overwritten.
	shown []uint64
}

// late tracks a write whose outcome is unknown, as after a timeout. Such a write may still take effect at any later
// time.
type late struct {
	// The field "again" is true if the write was sent several times. The write may then take effect more than once,
	// so its value may come back after it was overwritten.
	again bool
	seen  uint64
	// The field "replaced" is 0 until the write's value is found to be overwritten. It then holds the time of that
	// discovery, on the key's logical clock (keyState.ends).
	replaced uint64
	by       uint64
}

// readStart holds a key's state at the start of a read, for deciding later whether the read's result is stale.
//   - "floor" is the sequence number of the newest write known to have taken effect.
//   - "ends" is the read's start time on the key's logical clock, which counts successful operations.
type readStart struct{ floor, ends uint64 }

// mayBeLate records a write with an unknown outcome, which may still take effect. If "again" is true, the write may
// take effect more than once.
func (p *keyState) mayBeLate(sequence uint64, again bool) {
	if p.late == nil {
		p.late = map[uint64]*late{}
	}
	p.late[sequence] = &late{again: again}
}

// observe notes that a write has taken effect. Call it when the write is acknowledged, or when a read returns the
// write's value. "began" is the start time of that operation, on the key's logical clock p.ends.
//
// This helps to catch a timed-out write that takes effect twice. Suppose that a read has returned the value of such a
// write, A. If a later operation sees another write, A is marked as overwritten. From then on, reading A's value is
// an error.
func (p *keyState) observe(sequence, began uint64) {
	p.ends++
	p.shown = slices.DeleteFunc(p.shown, func(other uint64) bool {
		l := p.late[other]
		if other == sequence || l.seen > began {
			return false
		}
		l.replaced, l.by = p.ends, sequence
		return true
	})
	if l := p.late[sequence]; l != nil && l.seen == 0 && !l.again {
		l.seen = p.ends
		p.shown = append(p.shown, sequence)
	}
}
