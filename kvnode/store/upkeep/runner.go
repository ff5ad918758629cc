package upkeep

import (
	"iter"
	"math"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/level"
)

// Config is what a Runner needs of its worker and its store.
type Config struct {
	// Replicas yields the worker's replicas in the order of their shards.
	Replicas iter.Seq[*Replica]
	// Workers is the number of runners that share the store's limits.
	Workers int
	// Elapsed is the store's monotonic clock, in milliseconds.
	Elapsed func() uint64
	// TargetLevel returns the feature level that shards should have, or zero to raise none.
	TargetLevel func() level.Level
	// CountStepBytes bounds the data that one Count command reads.
	CountStepBytes int64
	// Reclaimed counts the nodes of collections that were deleted.
	Reclaimed prometheus.Counter
}

// Runner paces the background work of one worker's replicas.
type Runner struct {
	config Config
	// taken marks each kind of work that only one replica may do at a time, while a replica is doing it.
	taken [kinds]bool
	// countsDue is false if no replica needs a Count command. Most ticks thus need not visit the replicas.
	countsDue   bool
	targetLevel level.Level // the last result of Config.TargetLevel

	// These are the results of measureGarbage. Any goroutine may read them.
	garbageAgeMs atomic.Uint64
	stuckShard   atomic.Uint64 // stuckShard is a shard whose garbage is older than garbageStuckAfter, or zero.
}

// NewRunner returns the runner of a worker.
func NewRunner(c Config) *Runner { return &Runner{config: c} }

// Tick starts the work that quiesced replicas need too. The argument is the worker's tick count.
func (u *Runner) Tick(ticks uint64) {
	if ticks%sweepTicks == 0 {
		u.targetLevel = u.config.TargetLevel()
		u.sweep(raising, max(1, maxRaises/u.config.Workers))
		u.sweep(trimming, math.MaxInt)
		u.measureGarbage()
	}
	if u.countsDue && !u.taken[counting] {
		u.countsDue = u.sweep(counting, 1)
	}
}

// sweep starts one kind of work at the replicas that need it. The argument limit bounds the number of replicas that
// start. The result says whether any replica has such work, started or not.
func (u *Runner) sweep(k kind, limit int) (pending bool) {
	for r := range u.config.Replicas {
		if !r.pending(k) {
			continue
		}
		pending = true
		if r.start(k) {
			limit--
		}
		if limit == 0 {
			break
		}
	}
	return pending
}
