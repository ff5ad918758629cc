package operation

import "time"

// For controller.go.
const (
	// historySize is how many ended operations the controller remembers.
	historySize = 1000
)

// For misses.go.
const (
	// firstPause is how long a store is avoided after a transfer to it has timed out. Each further timeout doubles
	// the pause, up to longestPause.
	firstPause   = time.Minute
	longestPause = 16 * time.Minute
)

// For step.go.
const (
	// slowestBytes is the lowest expected rate of a snapshot transfer, in bytes per second.
	slowestBytes    = 1 << 20
	addTimeout      = 2 * time.Minute
	changeTimeout   = time.Minute
	transferTimeout = 15 * time.Second
)
