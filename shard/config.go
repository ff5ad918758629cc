package shard

import (
	"cmp"

	"go.etcd.io/raft/v3"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
)

// DefaultElectionTicks is the election timeout. Raft randomizes it up to twice that.
const DefaultElectionTicks = 10

// Config holds the timing and batching settings of a replica.
type Config struct {
	ElectionTicks  int // Raft's election timeout; defaults to DefaultElectionTicks
	HeartbeatTicks int // the interval between Raft heartbeats; defaults to 2
	// RoundsInFlight is the maximum number of uncommitted log entries from this replica. Each entry takes one round
	// of replication. At the limit, further writes wait, and then share the next entry. Default 2.
	RoundsInFlight int
	// RunBytes bounds the total size of the entries that are applied together. A single entry may exceed it. Default
	// 128 KiB.
	RunBytes int
	// Clock is the wall clock, in ms since 1970. Elapsed is a monotonic clock in ms, and defaults to Clock.
	Clock, Elapsed func() uint64
	// AgreedTime returns the time on which the stores' clocks agree, or zero if there is none yet (R85). A shard's sole
	// voter must get a time without the other stores. The default is Clock.
	AgreedTime func(soleVoter bool) uint64
	// HistoryID returns the value for command.Header.HistoryID. The default returns zero.
	HistoryID func() uint32
	// Newest is the highest feature level that the replica supports. The default is the highest level of this build.
	// Tests lower it to make a replica behave like an earlier release (L1).
	Newest level.Level
	// Quickest remembers which followers respond first, so that a read round need not go to all followers. If it is
	// nil, every read round goes to all of them. The replicas of a worker share one QuickestStores.
	Quickest *QuickestStores
	// AwaitsMajority reports whether a leader must hold responses until their entries are settled (R93). The default
	// returns false.
	AwaitsMajority func() bool
	// LogInMemory says that an entry is persisted before any message with it is sent, as commitEarly requires.
	LogInMemory bool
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
	if clock := c.Clock; c.AgreedTime == nil {
		c.AgreedTime = func(bool) uint64 { return clock() }
	}
	if c.HistoryID == nil {
		c.HistoryID = func() uint32 { return 0 }
	}
	if c.AwaitsMajority == nil {
		c.AwaitsMajority = func() bool { return false }
	}
	if c.Log == nil {
		c.Log = discardLogger{}
	}
	return c
}
