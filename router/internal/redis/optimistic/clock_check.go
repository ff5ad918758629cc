package optimistic

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

// clockCheck decides whether the router's clock may stand in for a shard's time (X17). A clock that is ahead would
// turn an absolute expiry into a deletion, and would leave a stream's IDs in the future for good. But always asking
// the shard would cost the round trip that speculative reads save.
//
// It is safe for concurrent use.
type clockCheck struct {
	// agreed is a time at which a shard has agreed with the router's clock. It is nil if the latest read disagreed.
	agreed atomic.Pointer[time.Time]
}

// compare notes the time that a shard has returned with a read.
func (c *clockCheck) compare(shardMs uint64, now time.Time) {
	switch {
	case now.Sub(time.UnixMilli(int64(shardMs))).Abs() > maxClockSkew:
		c.agreed.Store(nil)
	case !c.trusts(now):
		c.agreed.Store(new(now))
	}
}

// trusts reports whether a reading of the router's clock is close to an agreement, with no step of the clock between
// the two.
func (c *clockCheck) trusts(reading time.Time) bool {
	agreed := c.agreed.Load()
	if agreed == nil {
		return false
	}
	elapsed, byWallClock := reading.Sub(*agreed), reading.Round(0).Sub(*agreed)
	return elapsed < clockTrustedFor && (byWallClock-elapsed).Abs() <= maxClockSkew
}

func usesStream(c *command.Command) bool {
	if c.Kind == command.Collection || c.Kind == command.CollectionRead {
		return collection.CodeOf(c.Value).Type() == collection.Stream
	}
	return slices.ContainsFunc(c.Writes, func(part command.Command) bool { return usesStream(&part) })
}
