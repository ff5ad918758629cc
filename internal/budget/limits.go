package budget

import "time"

// The threshold above which a message counts against a Budget (budget.go).
const (
	// FreeBytes is how many bytes of each message do not count against a memory budget. Small messages are therefore
	// accepted even if the budget is full, and never touch its shared counter. Their memory is bounded instead by the
	// limits on connections and calls.
	FreeBytes = 32 << 10
)

// These constants control how long a request waits when a budget is short of memory (queue.go).
const (
	// maxWait is the longest time that a request waits for room in a budget. It leaves half of the usual 10 s timeout
	// for running the request.
	maxWait = 5 * time.Second
	// Budget.AwaitRoom admits a large message before its bytes arrive. It sets memory aside for the message, so that
	// it does not admit too many at once. But the client may never send the message, and that memory would then block
	// other clients. So the memory that is set aside shrinks by half after each halfLife.
	halfLife = 20 * time.Millisecond
	// A stalled client holds memory, but neither finishes its requests nor reads its responses. Waiting for that
	// memory is pointless.
	//
	// When a request has waited for the duration stallTime, the budget assumes that stalled clients hold all used
	// bytes. The budget then ignores those bytes when it decides whether a request must wait. It forgets the
	// assumption after stallMemory.
	stallTime   = 2 * time.Second
	stallMemory = 10 * time.Second
)

// The limit on one user's share of a budget (shared.go).
const (
	// sparedPart keeps one user from taking a whole budget. Each user must leave 1/8 of the available amount free.
	// For example, if the limit is 100 and other users hold 20, a user may take 70 of the other 80.
	sparedPart = 8
)

// This constant limits how long one large request can hold up other large requests (window.go).
const (
	// maxHold is the longest time for which a large request counts against a Window's limit on bytes in flight.
	// Without this bound, a request to an unavailable shard could block other requests until its deadline, which may
	// be minutes away.
	maxHold = 2 * time.Second
)
