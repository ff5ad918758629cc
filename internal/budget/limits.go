package budget

import "time"

// For budget.go.
const (
	// FreeBytes is how many bytes of each message are not charged to a budget. Small messages therefore pass a full
	// budget, and never touch the shared counter. The limits on connections and calls bound their memory.
	FreeBytes = 32 << 10
)

// For queue.go.
const (
	// maxWait limits the wait in AwaitRoom. It leaves half of the usual 10 s timeout for the request itself.
	maxWait = 5 * time.Second
	// halfLife is the decay time of announced bytes: the sizes that callers have passed to AwaitRoom. They count as
	// used at first, and halve in each halfLife. The real bytes are charged as they arrive. A client that announces
	// bytes and sends none therefore delays other clients only briefly.
	halfLife = 20 * time.Millisecond
	// If AwaitRoom finds no room for the duration of stallTime, it assumes that the bytes in use belong to stalled
	// clients, which neither finish their requests nor read their responses. It ignores those bytes for the duration
	// of stallMemory.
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
	// maxHold is how long a transfer without a response may occupy the window. The limit is needed because the
	// transfer's shard may be unavailable, and its deadline minutes away.
	maxHold = 2 * time.Second
)
