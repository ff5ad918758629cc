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
	// A read gives up after maxFaults attempts have failed with FAULT, for example because of corrupt data. The limit
	// is low because retries do not cure corruption. Also, a batch of reads has to wait while one of its keys is
	// retried.
	maxFaults = 3

	// electionBackoff caps the backoff of a request that is looking for a leader, so that the request soon notices
	// the end of an election. The cap applies only to the first electionBackoffs retries, which take 0.8 s in all.
	// After that the request retries less often.
	electionBackoff  = 50 * time.Millisecond
	electionBackoffs = 20
	// shortBackoff caps the backoff while a new shard elects its first leader, for example after a split (S19). The
	// election takes only tens of milliseconds. A backoff that kept doubling could delay a request for twice that
	// time.
	//
	// The cap applies to the first maxShortBackoffs retries, which take 0.3 s in all. Such frequent retries do not
	// overload a store, because a refusal is cheap.
	shortBackoff     = 6 * time.Millisecond
	maxShortBackoffs = 50
	// keyWaitBackoff is the minimum backoff of a request that waits for a key to change. The value is high because
	// thousands of such requests may all retry when a store fails.
	keyWaitBackoff = 100 * time.Millisecond

	// maxPatience is the longest that a stale read waits for a near follower.
	maxPatience = time.Second
	// minSilence is the shortest wait that makes a follower a suspect (see [Origin]). Otherwise one client with very
	// short deadlines could send the reads of all others out of the zone.
	minSilence = 100 * time.Millisecond
	// probeEvery exceeds maxPatience, so that at most one read waits for a suspect.
	probeEvery = 2 * time.Second
)

// Config is shared by all requests of one router. Safety depends on none of its durations.
type Config struct {
	// Routes, Reachable and Random are required.
	Routes *routes.Cache
	// Reachable returns false if the router's connection to the store is known to be broken.
	Reachable func(ident.StoreID) bool
	Random    func() uint64
	// Origin may be nil. No replica is then nearer than another.
	Origin *Origin

	// The backoff starts at FirstBackoff, and doubles each time up to MaxBackoff. The defaults are 2 ms and 200 ms.
	FirstBackoff, MaxBackoff time.Duration
	// LeaderlessAfter is how long a request searches for a shard's leader before the router marks the shard as
	// leaderless. The mark makes some requests fail at once instead of waiting for an election (X26). The default is
	// 150 ms, which is longer than most elections after a crash.
	LeaderlessAfter time.Duration
}

// WithDefaults returns a copy of c in which each unset duration has its default. Call it before passing a Config to
// the methods of Attempts.
func (c Config) WithDefaults() *Config {
	c.FirstBackoff = cmp.Or(c.FirstBackoff, 2*time.Millisecond)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, 200*time.Millisecond)
	c.LeaderlessAfter = cmp.Or(c.LeaderlessAfter, 150*time.Millisecond)
	return &c
}
