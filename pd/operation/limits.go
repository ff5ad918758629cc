package operation

import "time"

// Limits on the history of operations (controller.go).
const (
	// historySize is how many ended operations the controller remembers.
	historySize = 1000
)

// If a move to a store times out, the schedulers avoid that store for a while. These constants say how long
// (misses.go).
const (
	// If a replica or leader cannot be moved to a store in time, the schedulers avoid that store. firstPause is how
	// long they avoid it after one timeout. Each further timeout doubles the pause, up to longestPause.
	firstPause   = time.Minute
	longestPause = 16 * time.Minute
)

// Timeouts of an operation's steps (step.go).
const (
	// slowestBytes is the lowest expected rate of a snapshot transfer, in bytes per second.
	slowestBytes    = 1 << 20
	addTimeout      = 2 * time.Minute
	changeTimeout   = time.Minute
	transferTimeout = 15 * time.Second
)
