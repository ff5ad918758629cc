package transact

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/net/backoff"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// Coordinator creates the state machines that run a router's transactions (Txn) and clean up abandoned ones
// (Resolver). It remembers what they have learned about the stores' clocks and busy keys. It is safe for concurrent use.
type Coordinator struct {
	config Config
	// aheadMs is the estimated clock offset in milliseconds: the stores' time minus the router's time.
	aheadMs atomic.Int64
	lines   lines
}

// NewCoordinator returns a Coordinator that knows nothing of the stores yet.
func NewCoordinator(c Config) *Coordinator {
	c = c.withDefaults()
	return &Coordinator{config: c, lines: lines{longestTurn: c.ResolveAfter, byHash: map[partition.Hash]*line{}}}
}

// IsAbandoned reports whether a lock is so old that the router should start a Resolver to release it. It returns
// false for nil.
func (c *Coordinator) IsAbandoned(lock *kvpb.TxnLock) bool {
	return lock.GetAttempt() != nil && c.isOld(lock) && !c.spares(lock.Attempt, lock.AgeMs)
}

func (c *Coordinator) isOld(lock *kvpb.TxnLock) bool {
	return lock.AgeMs >= uint64(c.config.ResolveAfter.Milliseconds())
}

// newAttempt returns a commit attempt with a random ID. The attempt's time limit is computed from the router's
// estimate of the stores' time (X1).
func (c *Coordinator) newAttempt(home partition.Hash, wide bool, now time.Time) *kvpb.TxnAttempt {
	var id command.TxnID
	binary.LittleEndian.PutUint64(id[:], c.config.Random())
	binary.LittleEndian.PutUint64(id[8:], c.config.Random())
	if wide {
		id = id.AsWide()
	}
	limit := now.Add(c.limitOf(wide)).UnixMilli() + c.aheadMs.Load()
	return &kvpb.TxnAttempt{Id: id[:], Home: uint32(home), LimitMs: uint64(limit)}
}

// syncClock corrects the router's estimate of the stores' clocks, from which the deadlines of attempts are computed.
// storeMs is the time that a store has reported. A correction is due if, by that time, a's deadline has passed or
// lies too far ahead. The result says whether one was due.
//
// A delayed response makes the store's clock seem slow. So a missed deadline never lowers the estimate.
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

// pauseAfter is the pause of a transaction with ranges. Its attempt may lock every shard, and takes as long again to
// release them. Rivals that paused for less would meet each other every time (X41).
func (c *Coordinator) pauseAfter(attempt time.Duration, before int) time.Duration {
	longest := min(max(c.config.MaxPause, 8*attempt), maxRangePause)
	return backoff.Delay(min(max(c.config.FirstPause, 2*attempt), longest), longest, before, c.config.Random())
}

// storesUs estimates the stores' time, in microseconds since 1970.
func (c *Coordinator) storesUs(now time.Time) uint64 {
	return uint64(now.UnixMicro() + 1000*c.aheadMs.Load())
}
