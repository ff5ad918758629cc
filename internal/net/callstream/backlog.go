package callstream

import "github.com/miruvor/miruvor/internal/budget"

const (
	// backlogStep is how many unanswered calls (slots) a stream may have without a charge to the budget
	// Serving.Backlog. Further slots are charged in steps of the same size.
	backlogStep = 64
	// slotBytes is the charge for one unanswered call. It covers the call and the largest response for which
	// Serving.Cost is zero.
	slotBytes = 2560
)

// backlog charges a budget for the slots of one stream. Each call takes a slot until its answer is sent. A slot
// holds little memory, but a caller that does not read fills thousands. Answers.mu guards the backlog.
type backlog struct {
	budget *budget.Budget // nil if slots are not charged
	paid   int
}

// grow reports whether the stream may have the given number of unanswered calls (slots), and charges the budget if
// necessary. The number may rise by at most one from call to call.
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

// shrink lowers the stream's charge to what the given number of unanswered calls (slots) needs.
func (b *backlog) shrink(slots int) {
	needed := min(b.paid, slots/backlogStep*backlogStep)
	b.budget.Release((b.paid - needed) * slotBytes)
	b.paid = needed
}

// close releases the whole charge. It also detaches the budget, because the stream's reader may still call grow.
func (b *backlog) close() {
	b.shrink(0)
	b.budget = nil
}
