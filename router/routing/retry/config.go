package retry

import (
	"cmp"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/router/routing/routes"
)

const (
	// maxFastRetries bounds the retries in a row without a backoff.
	maxFastRetries = 4
	// maxFaults bounds the attempts of a read that fails with FAULT. It is low because corruption is permanent, and
	// the other keys of a batch wait for the failing key.
	maxFaults = 3

	// During a search for the leader, the first electionBackoffs backoffs last at most electionBackoff each, so
	// that the end of an election is noticed soon. Together they last 0.8 s. A longer outage is polled more
	// slowly.
	electionBackoff  = 50 * time.Millisecond
	electionBackoffs = 20
	// The children of a split elect their leaders within tens of milliseconds, so an exponential backoff could double
	// the time for which requests wait (S19). The first maxShortBackoffs backoffs at such a shard therefore last
	// about shortBackoff each, and 0.3 s in all. At that rate, a waiting request costs a store less than if it were
	// served.
	shortBackoff     = 6 * time.Millisecond
	maxShortBackoffs = 50
	// keyWaitBackoff is the shortest backoff of a Wait. It is long because a failed store may have held thousands of
	// Waits, which all retry.
	keyWaitBackoff = 100 * time.Millisecond
)

// Config is shared by all requests of one router. Safety depends on none of its durations.
type Config struct {
	// Routes, Reachable and Random are required.
	Routes *routes.Cache
	// Reachable reports whether the router may have a connection to a store.
	Reachable func(ident.StoreID) bool
	Random    func() uint64

	// The backoff starts at FirstBackoff, and doubles each time up to MaxBackoff. The defaults are 2 ms and 200 ms.
	FirstBackoff, MaxBackoff time.Duration
	// LeaderlessAfter is how long a request looks for a leader before it marks the shard's route as leaderless (X26).
	// Default 150 ms: the election after a crash usually takes less.
	LeaderlessAfter time.Duration
}

// WithDefaults returns the Config that the methods of Attempts take.
func (c Config) WithDefaults() *Config {
	c.FirstBackoff = cmp.Or(c.FirstBackoff, 2*time.Millisecond)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, 200*time.Millisecond)
	c.LeaderlessAfter = cmp.Or(c.LeaderlessAfter, 150*time.Millisecond)
	return &c
}
