package callstream

import "github.com/miruvor/miruvor/internal/budget"

const (
	// A stream reserves memory for its unanswered calls in blocks, and backlogStep is the number of calls per block.
	// The first block needs no reservation. Further blocks count against the memory limit Serving.Backlog.
	backlogStep = 64
	// slotBytes is the memory that is reserved for one unanswered call. It covers the call itself, and a small
	// response. Large responses are counted separately, in Serving.Budget.
	slotBytes = 2560
	// A call takes a further slot for every partsPerSlot of its operations, each of which has a result of its own.
	partsPerSlot = 8
)

// backlog counts the unanswered calls of one stream against a memory budget. One call holds little memory, but a
// client that does not read its answers can pile up thousands. Answers.mu guards the backlog.
type backlog struct {
	budget *budget.Budget // bounds the memory of unanswered calls; nil means no bound
	paid   int
}

// grow reserves memory for one more unanswered call on the stream, and reports whether it succeeded. "slots" includes
// those of the new call. A stream's only call always succeeds, because no answer would make room for it.
func (b *backlog) grow(slots int, isOnly bool) bool {
	lacking := (slots-1)/backlogStep*backlogStep - b.paid
	switch {
	case b.budget == nil || lacking <= 0:
		return true
	case isOnly:
		b.budget.ForceAcquire(lacking * slotBytes)
	case !b.budget.TryAcquire(lacking * slotBytes):
		return false
	}
	b.paid += lacking
	return true
}

// shrink returns memory to the budget, and keeps only enough for the given number of slots.
func (b *backlog) shrink(slots int) {
	needed := min(b.paid, slots/backlogStep*backlogStep)
	b.budget.Release((b.paid - needed) * slotBytes)
	b.paid = needed
}

// close releases the memory that is reserved for the stream's calls, and disables further reservations. The stream's
// reading goroutine may still be running, and anything that it reserved now would never be released.
func (b *backlog) close() {
	b.shrink(0)
	b.budget = nil
}
