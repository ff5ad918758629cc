package transact

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/backoff"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// Coordinator starts the state machines (Txn and Resolver) of one router. It holds their shared knowledge of the
// stores' clocks and the shards' feature levels. It is safe for concurrent use.
type Coordinator struct {
	config Config
	// aheadMs is by how much the stores' clocks are ahead of the router's.
	aheadMs atomic.Int64
	// unavailable holds the shards that were found to be below feature level 6, which transactions over shards need.
	// It maps each shard's ID to the time at which the router may try the shard again.
	unavailable sync.Map
}

// NewCoordinator returns a Coordinator that knows nothing of the stores yet.
func NewCoordinator(c Config) *Coordinator { return &Coordinator{config: c.withDefaults()} }

// IsAbandoned reports whether a lock is old enough to be resolved. A nil lock is not.
func (c *Coordinator) IsAbandoned(lock *kvpb.TxnLock) bool {
	return lock.GetAttempt() != nil && lock.AgeMs >= uint64(c.config.ResolveAfter.Milliseconds())
}

// newAttempt returns an attempt with a random ID. Its time limit is in terms of the stores' clocks (X1).
func (c *Coordinator) newAttempt(home partition.Hash, now time.Time) *kvpb.TxnAttempt {
	id := make([]byte, 16)
	binary.LittleEndian.PutUint64(id, c.config.Random())
	binary.LittleEndian.PutUint64(id[8:], c.config.Random())
	limit := now.Add(c.config.Limit).UnixMilli() + c.aheadMs.Load()
	return &kvpb.TxnAttempt{Id: id, Home: uint32(home), LimitMs: uint64(limit)}
}

// syncClock reports whether, by a store's clock, an attempt's time limit has passed or lies too far ahead. If so, it
// updates the router's estimate of the stores' time. If the limit has passed, the estimate may only move forward,
// because the time in a delayed response is too early.
func (c *Coordinator) syncClock(a *kvpb.TxnAttempt, storeMs uint64, now time.Time) bool {
	ahead := int64(storeMs) - now.UnixMilli()
	switch {
	case storeMs == 0:
		return false
	case storeMs >= a.LimitMs:
		c.aheadMs.Store(max(ahead, c.aheadMs.Load()))
	case storeMs+command.MaxTxnAhead < a.LimitMs:
		c.aheadMs.Store(ahead)
	default:
		return false
	}
	return true
}

// pause returns how long to wait before a retry, given the number of earlier pauses. The duration is random, so that
// two transactions that have aborted each other do not collide again.
func (c *Coordinator) pause(before int) time.Duration {
	return backoff.Delay(c.config.FirstPause, c.config.MaxPause, before, c.config.Random())
}

func (c *Coordinator) markUnavailable(shard ident.ShardID, now time.Time) {
	c.unavailable.Store(shard, now.Add(c.config.Unavailable))
}

func (c *Coordinator) isUnavailable(shard ident.ShardID, now time.Time) bool {
	until, found := c.unavailable.Load(shard)
	return found && now.Before(until.(time.Time))
}
