package load

import (
	"slices"
	"sync"
)

// keyState holds what is known about the writes of one key, for verifying the reads of that key.
type keyState struct {
	writing chan struct{} // a semaphore that is held during each write of the key

	mu      sync.Mutex
	last    uint64 // the sequence number of the last write that began
	floor   uint64 // the highest sequence number that was acknowledged or read
	seen    uint64 // the highest sequence number that was read
	refused map[uint64]bool
	late    map[uint64]*late

	// ends is a logical clock that orders the completions of reads and writes.
	ends  uint64
	began uint64 // the value of the field ends when the last write began
	// shown lists the sequence numbers of the writes with an unknown outcome that a read has returned, and that no
	// other write has replaced since.
	shown []uint64
}

// late is a write that may take effect long after its call has returned.
type late struct {
	again    bool // the write may take effect more than once, so it never counts as replaced
	seen     uint64
	replaced uint64 // the value of keyState.ends when another write replaced this one, or 0
	by       uint64
}

// readStart is the state of a key when a read began.
type readStart struct{ floor, ends uint64 }

// mayBeLate records a write that may still take effect.
func (p *keyState) mayBeLate(sequence uint64, again bool) {
	if p.late == nil {
		p.late = map[uint64]*late{}
	}
	p.late[sequence] = &late{again: again}
}

// observe records that the write with this sequence number was the key's value at some time during an operation that
// ends now. The second argument is the logical time at which the operation began. Any other write with an unknown
// outcome that a read had returned by that time now counts as replaced, and must not be seen again.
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
