package budget

import "time"

// For budget.go.
const (
	// FreeBytes of each message are not charged. Small messages therefore pass a full budget, and never touch the
	// shared counter. The limits on connections and calls bound their memory.
	FreeBytes = 32 << 10
)

// For queue.go.
const (
	// maxWait leaves half of the usual 10 s for the request itself.
	maxWait = 5 * time.Second
	// halfLife is how fast the sizes that callers of AwaitRoom have announced stop counting. The real bytes are
	// charged as they arrive, so a client that announces bytes and sends none delays the others only briefly.
	halfLife = 20 * time.Millisecond
	// After stallTime without room, the bytes in use are ignored for stallMemory: they belong to
	// clients that neither finish their requests nor read their responses.
	stallTime   = 2 * time.Second
	stallMemory = 10 * time.Second
)

// For shared.go.
const (
	// One owner must leave 1/sparedPart of the available room free for the other owners.
	sparedPart = 8
)

// For window.go.
const (
	// maxHold frees the room of a transfer that gets no response: its shard may be unavailable, and
	// its deadline minutes away.
	maxHold = 2 * time.Second
)
