package transact

import (
	"cmp"
	"time"
)

// Config configures a Coordinator. Safety depends on none of its durations.
type Config struct {
	// Limit bounds the duration of an attempt (X1), and of each request that cleans up after an attempt. The default
	// is 5 s.
	Limit time.Duration
	// FirstPause is the wait after the first abort. It doubles with each further abort, up to MaxPause. Default
	// 1 ms and 50 ms.
	FirstPause, MaxPause time.Duration
	// ResolveAfter is the age from which a lock counts as abandoned (X7). Default 500 ms.
	ResolveAfter time.Duration
	// Unavailable is how long the router remembers that a shard's feature level is too low for transactions over
	// shards (X13). Default 1 s.
	Unavailable time.Duration
	// Random is the source of attempt IDs and of the jitter in pauses. It is required. If the Coordinator is used
	// concurrently, Random must be safe for concurrent use.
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
	// maxBackgroundBytes is the size of the largest transaction whose TxnFinish responses the stores may delay. A
	// transaction holds its memory in the router until those responses arrive. Other requests may be waiting for the
	// memory of a larger transaction.
	maxBackgroundBytes = 64 << 10
)

// For read.go.
const (
	// maxReads is how often a read-only transaction tries to read without locks. After that it takes locks,
	// because concurrent writes could make every such read fail.
	maxReads = 2
	// minFetchBytes is the lowest limit on the bytes of values that one shard may return in a first fetch.
	minFetchBytes = 64 << 10
)
