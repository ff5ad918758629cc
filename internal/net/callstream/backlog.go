package callstream

import "github.com/miruvor/miruvor/internal/budget"

const (
	// A stream reserves memory for its unanswered calls in blocks of backlogStep calls. The first block is free.
	// Further blocks count against the memory budget Serving.Backlog.
	backlogStep = 64
	// slotBytes is the memory that is reserved for one unanswered call. It covers the call itself, and a small
	// response. Large responses are counted separately, in Serving.Budget.
	slotBytes = 2560
)

// backlog counts the unanswered calls of one stream against a memory budget. One call holds little memory, but a
// client that does not read its answers can pile up thousands. Answers.mu guards the backlog.
type backlog struct {
	budget *budget.Budget // bounds the memory of unanswered calls; nil means no bound
	paid   int
}

// grow tries to reserve memory for the stream's unanswered calls, and reports whether it succeeded. The argument is
// the new number of such calls. Use grow for every added call, because it reserves memory for at most backlogStep
// more calls at a time.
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

// shrink returns memory to the budget, and keeps only enough for the given number of unanswered calls.
func (b *backlog) shrink(slots int) {
	needed := min(b.paid, slots/backlogStep*backlogStep)
	b.budget.Release((b.paid - needed) * slotBytes)
	b.paid = needed
}

// close releases all memory, and detaches the backlog from its budget. Detaching matters because the stream's reading
// goroutine may still be running. It could otherwise acquire memory that would never be released.
func (b *backlog) close() {
	b.shrink(0)
	b.budget = nil
}
