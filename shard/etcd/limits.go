package etcd

import "github.com/miruvor/miruvor/internal/threshold"

// Format is the first byte of every record, command and outcome. Changing it, or any value in this file, needs a new
// feature level.
const Format = 1

// These limits apply to a [Command].
const (
	// MaxKey is the length of the longest key that can be put. It leaves 128 bytes of a record's key for the
	// namespace and a lease.
	MaxKey = 4<<10 - 128
	// MaxValue leaves room in a record for the key and the [Entry].
	MaxValue = 4<<20 - 8<<10
	// MaxCommandBytes bounds the encoding of a command, which travels as the value of a write.
	MaxCommandBytes = 4 << 20
	// MaxOps bounds the comparisons and operations of a Txn, with the nested ones. Its outcome then fits a session.
	MaxOps = 32 << 10
	// MaxDepth bounds the nesting of Txns.
	MaxDepth = 256
)

// These limits bound the time for which one command occupies its etcd, and below level 16 its shard.
const (
	// MaxKeys and MaxKeyBytes bound the keys that one command deletes, and thus also the keys of a lease.
	MaxKeys     = 100_000
	MaxKeyBytes = 32 << 20
	// maxWork bounds what a Txn reads. It counts the bytes of records, visitWork for each record, and seekWork for
	// each search. That allows for about a million short keys.
	maxWork   = 128 << 20
	visitWork = 64
	seekWork  = 2 << 10
)

// These sizes bound one step of divided work (E21). Either takes about 5 ms of a core.
var (
	// stepWork is counted as maxWork is, and covers about 5,000 short keys.
	stepWork    = threshold.Size{Normal: 512 << 10, Tiny: seekWork + 2*visitWork}
	stepChanges = threshold.Size{Normal: 256, Tiny: 2}
)

// These values apply to the time between the steps.
const (
	// takeoverMs is how long the sender of divided work may be silent. Its survey then lapses, or a timer continues its writes.
	takeoverMs = 2000
	// No divided work begins for 1/restPart of the time that the last has taken (E23).
	restPart  = 4
	maxRestMs = 1000
	// postponeMs is how long an expired lease waits for divided work, before it tries again.
	postponeMs = 100
	// leaseTurnMs follows the rest if a lease has waited. Only an expiry may then begin divided work. It covers postponeMs,
	// and a Reap that is late.
	leaseTurnMs = 500
)

// These values apply to leases.
const (
	// MinTTL and MaxTTL are etcd's bounds, in seconds. A shorter TTL is raised, and a longer one is refused.
	MinTTL = 2
	MaxTTL = 9_000_000_000
)

// restartedTimers is the number of timers that a jump restarts at once. Further ones follow in steps of that size.
var restartedTimers = threshold.Size{Normal: 4096, Tiny: 2}

// These values apply to the history.
const (
	DefaultHistoryMs = 60 * 60 * 1000
	MinHistoryMs     = 1000
	MaxHistoryMs     = 10 * 365 * 24 * 60 * 60 * 1000
	// maxGraceMs is how long records outlive their compaction, unless the history is shorter than that (E6).
	maxGraceMs = 60_000
	// agingPauseMs is the least time between two compactions by age, unless the history is shorter than that.
	agingPauseMs = 10_000
	// changeWork is what a step of trimming counts for a change, in addition to the bytes of its values.
	changeWork = 4 << 10
	// maxStepWork bounds a step that has to keep up with writers, which only grows so far below level 16.
	maxStepWork = 128 << 20
)

// minStepWork is the work of a step of trimming in an idle etcd. It covers 256 updates of 2 KiB.
var minStepWork = threshold.Size{Normal: 2 << 20, Tiny: 3 * changeWork}

// These values apply to revisions (E4).
const (
	// MaxRevision keeps sums of revisions from overflowing.
	MaxRevision = 1 << 62
	// A jump reaches revisionsPerMs for each millisecond since originMs, which is the start of 2026. A clock counts for
	// at most maxClockMs.
	revisionsPerMs = 100
	originMs       = 1_767_225_600_000
	maxClockMs     = 1 << 48
	// jumpDistance is the number of lost revisions that a jump allows for if it cannot rely on the clock.
	jumpDistance        = 1 << 30
	maxMissedRecoveries = 1 << 16
	// A skip that cannot rely on the clock goes one to two times skipDistance. A jump thus passes one that was lost.
	skipDistance = 1 << 28
	maxSkips     = 64
)
