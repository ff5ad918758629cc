package shard

import (
	"cmp"
	"math"

	"go.etcd.io/raft/v3"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
)

// DefaultElectionTicks is the election timeout. Raft randomizes it up to twice that.
const DefaultElectionTicks = 10

// Config holds the timing and batching settings of a replica.
type Config struct {
	ElectionTicks  int // default DefaultElectionTicks
	HeartbeatTicks int // default 2
	// RoundsInFlight bounds the entries of this replica that are proposed and
	// not committed; more writes wait and share the next entry. Default 2.
	RoundsInFlight int
	// RunBytes bounds the total size of the entries that are applied together. A single entry may exceed it. Default
	// 128 KiB.
	RunBytes int
	// Clock returns the wall clock in ms since 1970. A leader reads it when elected, and from then on advances the
	// shard's time by the monotonic clock Elapsed, also in ms. Elapsed defaults to Clock.
	Clock, Elapsed func() uint64
	// Latest is the highest shard time that the clocks of other stores allow. Default: no bound.
	Latest func() uint64
	// Newest is the highest feature level that the replica supports. Default: that
	// of this build. Tests set a lower one to act as an earlier release (L1).
	Newest level.Level
	// Quickest remembers which followers respond first. All replicas of a worker share one QuickestStores. If the
	// field is nil, each read round goes to all followers.
	Quickest *QuickestStores
	// StoreConditions returns what is known to be wrong with another store. It may be nil.
	StoreConditions func(ident.StoreID) fitness.Conditions
	Lease           LeaseConfig
	Log             raft.Logger
}

func (c Config) withDefaults() Config {
	c.ElectionTicks = cmp.Or(c.ElectionTicks, DefaultElectionTicks)
	c.HeartbeatTicks = cmp.Or(c.HeartbeatTicks, 2)
	c.RoundsInFlight = cmp.Or(c.RoundsInFlight, 2)
	c.RunBytes = cmp.Or(c.RunBytes, 128<<10)
	if c.Elapsed == nil {
		c.Elapsed = c.Clock
	}
	if c.Latest == nil {
		c.Latest = func() uint64 { return math.MaxUint64 }
	}
	if c.Log == nil {
		c.Log = discardLogger{}
	}
	return c
}
