package load

import (
	"slices"
	"sync"
)

// keyState is the ledger's state of one key.
type keyState struct {
	writing chan struct{} // full from the begin of a write to its end

	mu      sync.Mutex
	last    uint64 // the sequence of the last write that began
	floor   uint64 // the highest that was acknowledged or seen
	seen    uint64 // the highest that was seen
	refused map[uint64]bool
	late    map[uint64]*late

	// A logical clock that orders the completions of reads and writes.
	ends  uint64
	began uint64 // ends when the last write began
	// shown are those of late that were seen and not replaced since.
	shown []uint64
}

// late is a write that may take effect long after it ended.
type late struct {
	again    bool // it may do so more than once, and nothing is known of it
	seen     uint64
	replaced uint64 // by ends; 0 is never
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

// observe records that a write was current at some time between began and now. All writes seen
// before then are replaced, and cannot take effect again.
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
