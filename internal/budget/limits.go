package budget

import "time"

// For budget.go.
const (
	// FreeBytes of each message are not charged. Limits on connections and calls bound
	// small messages, which so keep flowing and never touch the shared counter.
	FreeBytes = 32 << 10
)

// For queue.go.
const (
	// maxWait leaves half of the usual 10 s for the request itself.
	maxWait = 5 * time.Second
	// halfLife is how fast announced bytes stop counting. They are charged as they arrive, so a
	// client that sends none delays the others only briefly.
	halfLife = 20 * time.Millisecond
	// After stallTime without room, the bytes in use are ignored for stallMemory: they belong to
	// clients that neither finish their requests nor read their responses.
	stallTime   = 2 * time.Second
	stallMemory = 10 * time.Second
)

// For shared.go.
const (
	// sparedPart of the room that the other owners leave is out of one owner's reach.
	sparedPart = 8
)

// For window.go.
const (
	// maxHold frees the room of a transfer that gets no response: its shard may be unavailable, and
	// its deadline minutes away.
	maxHold = 2 * time.Second
)
