package dispatch

import (
	"math/rand/v2"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/parts"
)

// This file keeps the pause of a split short (S19). A flight that meets the end of a shard goes to
// a child at once, and then polls it quickly until it has elected its first leader.

const (
	// The children of a split elect within tens of milliseconds, so an exponential backoff could
	// double the pause. The first maxShortBackoffs backoffs at such a shard last about shortBackoff
	// each, and 0.3 s in all. A waiting request then costs a store less than if it were served.
	shortBackoff     = 6 * time.Millisecond
	maxShortBackoffs = 50
)

// followSplit retries after the refusal of a shard that has ended.
func (f *flight) followSplit(why *kvpb.ErrorDetail, successors []*kvpb.Successor) {
	cache := f.dispatcher.cache
	if err := cache.Split(f.route.Shard, successors); err != nil {
		why.Message += "; " + err.Error()
	}
	if parts.PinOf(f.route).Route(cache.Table()) != nil {
		f.retryLater(why, retryOther, 0) // the shard has returned, and this store is behind
		return
	}
	f.fastRetries = 0 // range versions only rise, so this cannot loop
	f.retryNow(why)
}

// hasBetterRoute reports whether the table has learned, during the last attempt, where the request
// belongs: at another shard, or at a leader where none was known.
func (f *flight) hasBetterRoute() bool {
	if f.atStore {
		return false
	}
	now := parts.PinOf(f.route).Route(f.dispatcher.cache.Table())
	return now == nil || f.route.Leader == 0 && now.Leader != 0 && now.Leader != f.store
}

// nextBackoff returns how long to wait before the next attempt.
func (f *flight) nextBackoff(v verdict, atLeast time.Duration) time.Duration {
	if v != retryOther || f.route == nil || !f.route.AwaitsFirstLeader() || f.shortBackoffs == maxShortBackoffs {
		return backoff(f.backoffs-int(f.shortBackoffs), v, atLeast)
	}
	usual := backoff(int(f.shortBackoffs), v, 0)
	f.shortBackoffs++
	return max(atLeast, min(usual, shortBackoff/2+rand.N(shortBackoff)))
}
