package transact

import (
	"cmp"
	"time"
)

// Config configures a Coordinator. Safety depends on none of its times.
type Config struct {
	// Limit bounds an attempt (X1), and each step that cleans up. Default 5 s.
	Limit time.Duration
	// FirstPause follows the first abort. Each further one doubles, up to MaxPause. Default 1 ms and
	// 50 ms.
	FirstPause, MaxPause time.Duration
	// ResolveAfter is the age from which a lock counts as abandoned (X7). Default 500 ms.
	ResolveAfter time.Duration
	// Unavailable is how long a shard that lacks level 6 is not asked again (X13). Default 1 s.
	Unavailable time.Duration
	// Random is the source of IDs and pauses. It is required, and must be safe for the Coordinator's
	// callers.
	Random func() uint64
}

func (c Config) withDefaults() Config {
	c.Limit = cmp.Or(c.Limit, 5*time.Second)
	c.FirstPause = cmp.Or(c.FirstPause, time.Millisecond)
	c.MaxPause = cmp.Or(c.MaxPause, 50*time.Millisecond)
	c.ResolveAfter = cmp.Or(c.ResolveAfter, 500*time.Millisecond)
	c.Unavailable = cmp.Or(c.Unavailable, time.Second)
	return c
}

// For attempt.go.
const (
	// maxBackgroundBytes bounds a transaction that ends in the background. It holds its memory in the
	// router until then, and other requests may be waiting for that of a larger one.
	maxBackgroundBytes = 64 << 10
)

// For read.go.
const (
	// maxReads is how often a transaction reads without locks. Writers can defeat any number of
	// such reads, but not one under locks.
	maxReads = 2
	// minFetchBytes is the least share of the values that a shard may return in a first fetch.
	minFetchBytes = 64 << 10
)
