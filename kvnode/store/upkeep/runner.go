package upkeep

import (
	"iter"
	"log/slog"
	"math"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/level"
)

// Config is what a Runner needs of its worker and its store.
type Config struct {
	// Replicas yields the worker's replicas in the order of their shards.
	Replicas iter.Seq[*Replica]
	// Workers is the number of workers in the store, each with its own Runner. A Runner divides the store-wide limit
	// maxRaises by this number to get its share.
	Workers int
	// Elapsed is the store's monotonic clock, in milliseconds.
	Elapsed func() uint64
	// HasRouters reports whether any router is connected to the store.
	HasRouters func() bool
	// TargetLevel returns the feature level to which shards should be raised. Below the floor, none is raised.
	TargetLevel func() level.Level
	// WantsMajority reports whether the store's plan wants its shards at command.MajorityOn.
	WantsMajority func() bool
	// CountStepBytes bounds the data that one Count command reads. These commands count the keys that were written
	// before a shard kept key counters.
	CountStepBytes int64
	// Reclaimed counts the B+tree nodes that were freed after collection data was deleted.
	Reclaimed prometheus.Counter
	// Log is told of each shard that reaches the floor.
	Log *slog.Logger
}

// Runner paces the background work of one worker's replicas.
type Runner struct {
	config Config
	// taken[k] is true while one replica does work of kind k and the others must wait. It is used only for the kinds
	// that are limited to one replica at a time.
	taken [kinds]bool
	// countsDue is true while some of the worker's replicas may have incomplete key counters. If countsDue is false,
	// Tick skips the search for these replicas.
	countsDue   bool
	targetLevel level.Level // the feature level to which shards are raised, cached from Config.TargetLevel
	// checkedMs is the time of the last call of checkReach. aloneSinceMs is zero while the store has a router.
	checkedMs, aloneSinceMs uint64

	delays [kinds]delay
}

// NewRunner returns a Runner, which schedules the background tasks of one worker's replicas.
func NewRunner(c Config) *Runner { return &Runner{config: c} }

// Tick starts the background tasks that even idle replicas need: raising the feature level, setting the majority sync,
// counting keys, resetting the time, and trimming the history of changes. The argument is the worker's tick count.
func (u *Runner) Tick(ticks uint64) {
	u.checkReach()
	if ticks%sweepTicks == 0 {
		u.targetLevel = u.config.TargetLevel()
		u.sweep(rising, math.MaxInt) // maxRaises would prolong the outage, because these shards serve nothing.
		u.sweep(raising, max(1, maxRaises/u.config.Workers))
		u.sweep(settingMajority, max(1, maxRaises/u.config.Workers))
		u.sweep(trimming, math.MaxInt)
		u.sweep(resetting, math.MaxInt)
		u.sweep(redating, math.MaxInt)
		u.measure(reclaiming, garbageStuckAfter)
		u.measure(expiring, expiryBehindAfter)
	}
	if u.countsDue && !u.taken[counting] {
		u.countsDue = u.sweep(counting, 1)
	}
}

// sweep goes through the worker's replicas, and starts the background task k wherever it is due. It starts at most
// "limit" tasks. It returns true if any replica has work for this task, even if the task could not start.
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
