package callstream

import "github.com/miruvor/miruvor/internal/budget"

const (
	// backlogStep is how many slots a stream gets for free. Further slots are charged in steps of the same size.
	backlogStep = 64
	// slotBytes covers a call and the largest response that has no Serving.Cost.
	slotBytes = 2560
)

// backlog charges a budget for the slots of one stream. Each call takes a slot until its answer is sent. A slot
// holds little memory, but a caller that does not read fills thousands. Answers.mu guards the backlog.
type backlog struct {
	budget *budget.Budget // nil if slots are free
	paid   int
}

// grow reports whether the stream may use this number of slots, and charges the budget if necessary. The number
// must be at most one more than before.
func (b *backlog) grow(slots int) bool {
	if b.budget == nil || slots <= backlogStep+b.paid {
		return true
	}
	if !b.budget.TryAcquire(backlogStep * slotBytes) {
		return false
	}
	b.paid += backlogStep
	return true
}

// shrink releases the part of the charge that this number of slots does not need.
func (b *backlog) shrink(slots int) {
	needed := min(b.paid, slots/backlogStep*backlogStep)
	b.budget.Release((b.paid - needed) * slotBytes)
	b.paid = needed
}

// close releases everything for good. The stream's reader may still ask for slots.
func (b *backlog) close() {
	b.shrink(0)
	b.budget = nil
}
