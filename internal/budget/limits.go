package budget

import "time"

// The threshold above which a message counts against a Budget (budget.go).
const (
	// FreeBytes is the part of each message that is exempt from memory budgets. Messages up to this size are accepted
	// even if a budget is full, and cause no contention on its counter. The limits on connections and calls bound
	// their total memory.
	FreeBytes = 32 << 10
)

// These constants control how long a request waits when a budget is short of memory (queue.go).
const (
	// maxWait is how long Budget.AwaitRoom lets a request wait for free memory. It is half of the usual 10 s timeout,
	// so the request still has time to run.
	maxWait = 5 * time.Second
	// halfLife is how fast the provisional reservations of Budget.AwaitRoom fade: they halve once per halfLife.
	//
	// AwaitRoom makes such a reservation for each large message that it admits, so that it does not admit too many at
	// once. The reservation must fade, because the client may never send the message.
	halfLife = 20 * time.Millisecond
	// A stalled client holds memory, but neither finishes its requests nor reads its responses. Other requests should
	// not wait for that memory.
	//   - stallTime: if a request waits this long, all memory in use is assumed to belong to stalled clients.
	//     Requests then stop waiting for it.
	//   - stallMemory: how long that assumption is remembered.
	stallTime   = 2 * time.Second
	stallMemory = 10 * time.Second
)

// The limit on one user's share of a budget (shared.go).
const (
	// sparedPart keeps one user from taking a whole budget. Each user must leave 1/8 of the available amount free.
	// For example, if the limit is 100 and other users hold 20, a user may take 70 of the other 80.
	sparedPart = 8
	// neighbourPart is the same for a Share (share.go).
	neighbourPart = 4
)

// This constant limits how long one large request can hold up other large requests (window.go).
const (
	// maxHold is the longest time for which a large request counts against a Window's limit on bytes in flight.
	// Without this bound, a request to an unavailable shard could block other requests until its deadline, which may
	// be minutes away.
	maxHold = 2 * time.Second
)
