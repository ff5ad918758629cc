package fsm

import (
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/command"
)

// These constants apply to the cache of collection data (collection_cache.go).
const (
	// cachedOverhead is the memory that a cached record takes in addition to its key and value.
	cachedOverhead = 160
	// cacheStripeBytes is the size of a cacheStripe. It bounds the entries that one eviction passes under the lock.
	cacheStripeBytes = 2 << 20
	// A value larger than 1/maxShare of a cacheStripe is not cached, because it would displace too many other
	// values.
	maxShare = 8
)

// This limit applies to the deletion of unused collection data (collection_reclaim.go).
const (
	// fewValues is how many large elements of a collection one write may delete immediately. Each such element has
	// its own B+tree node. If a write removes more, all the nodes are left to a later cleanup (a Reclaim command).
	// The shortcut spares that cleanup for a short queue, whose elements are popped a few at a time. Changing
	// fewValues needs a new feature level.
	fewValues = 8
)

// This limit applies to the buffered changes to collections (collection_trees.go).
const (
	// A state machine reuses its buffer of changed collection nodes (trees.changes) from one batch to the next. It
	// frees the buffer instead after a batch with more than usualTreeChanges changes. Otherwise each of a store's
	// hundreds of state machines could hold on to a large buffer.
	usualTreeChanges = 1024
)

// These constants are used to estimate the cost of commands (cost.go).
const (
	// Copying a string is about copyDiscount times faster per byte than reading and decoding a collection. So when a
	// command's cost is computed, the sizes of strings are divided by copyDiscount.
	copyDiscount = 16
	// A state machine pauses after reading a certain number of bytes, so that other shards get a turn. Even a tiny
	// read takes time. Each B+tree node or record therefore counts as at least minNodeBytes.
	minNodeBytes = 1 << 10
	// nodesPerPause are buffered or counted in about a millisecond.
	nodesPerPause = 2048
)

// These limits apply to the key and byte counters of namespaces (counters.go, counters_cursor.go and
// split_counters.go).
const (
	// usualNamespaces is how many namespaces may keep their key and byte counters in memory between batches. Each
	// takes about 600 bytes.
	usualNamespaces = 128
	// minCountedBytes is the minimum cost of one record in a Count command. That command scans existing records to
	// compute the size of each namespace, and stops after a given number of bytes. The minimum keeps it from scanning
	// too many small records. Changing the value needs a new feature level.
	minCountedBytes = 2 << 10
	// maxTalliedNamespaces is the number of namespaces whose keys and bytes a split counts in memory while it copies
	// a shard. Any further namespaces are counted in a second pass over the keys.
	//
	// A cluster has at most 1,000 namespaces. But a shard can seem to have more, because gRPC clients can write keys
	// with the prefixes of namespaces that do not exist.
	maxTalliedNamespaces = 2 << 10
)

// These limits apply to the removal of expired keys (expiry_search.go).
const (
	// MaxReap is the most expired records that one command removes.
	MaxReap = 256
	// maxReapedBytes ends a search, by the keys and values that its commands will read. That takes a few milliseconds.
	maxReapedBytes = 2 << 20
	// reapedElementBytes is what the removal of one field or member counts for.
	reapedElementBytes = 256
	// One step of a [lookAhead] passes at most maxPassedEntries, which takes about as long as MaxReap removals. A seek costs
	// as much as passing a few entries.
	maxPassedEntries, passedPerSeek = 4096, 32
	// A namespace that has filled maxCommandsAhead commands of a [lookAhead] has a backlog of its own, and waits its turn.
	maxCommandsAhead = 16
)

// This limit applies to the recent writes that are kept in memory for watches (feed_recent.go).
const (
	// recentBytes is the size of each of the two buffers in which a leader keeps its newest writes for watches.
	recentBytes = 8 << 10
	// maxDisplacedBuffers bounds the further buffers that hold the writes of one batch until the store has seen them.
	maxDisplacedBuffers = 128
)

// removalGroups is the number of groups into which a shard hashes its keys to track deletions. The shard remembers
// only the version of the latest deletion in each group (removals.go).
const (
	removalGroups = 1024
	// A shard also remembers this much of the keys of its latest deletions, in 8 KiB. More deletions than that between
	// the two reads of a small scan make it start again.
	latestRemovals  = 64
	removalKeyBytes = 119
)

// MaxEffects limits the estimated size of the writes that one log entry causes, in bytes. Limiting the size of log entries
// is not enough, because a command of a few bytes can write megabytes.
const MaxEffects = 16 << 20

// FullWeight is the engine.Weight at which a state machine must commit its buffered writes (weight.go). All shards of a store
// wait for such a batch, for some tens of milliseconds.
var FullWeight = threshold.Size{Normal: 6 << 20, Tiny: 8 << 10}

// These limits apply to the expiry times that are set back with the shard's time (time_redate.go).
const (
	// maxRedatedTTLMs is long enough for locks and rate limits. It applies below past.TimeJumps.
	maxRedatedTTLMs = 60 * 60 * 1000
	// maxRedatedBytes bounds the values that one command rewrites, apart from its last one.
	maxRedatedBytes = 256 << 10
)

// These limits apply to the [Timeline] (time_jumps.go). Changing one needs a new feature level.
const (
	// minJumpMs is the least gap between two entries that is noted, and the least lead that is reported. It is well
	// above the skew between two leaders.
	minJumpMs        = 10 * 1000
	maxJumps         = 16
	maxEarlyExpiries = 4
)

// These limits apply to the outcomes that are stored to answer retries (sessions.go).
const (
	// SessionRetention is how long the outcome of a write is stored at most, in ms.
	SessionRetention = 10 * 60 * 1000
	// MaxOutcomeBytes is the largest result of a write that is stored to answer retries. For a larger result, only
	// the write's sequence number is stored, which still keeps a retry from being applied.
	MaxOutcomeBytes = command.MaxOutcome
	// maxSlotBytes limits the size of a slot, the record that stores one log entry's outcomes for retries. A slot
	// must fit into one message of a snapshot. Once it is full, it notes only that further writes have run, and omits
	// their outcomes.
	maxSlotBytes = 4 << 20
)

// This limit applies to the table of open transactions (txn_table.go).
const (
	// maxListed is the most open transactions that Txns.List returns (X9).
	maxListed = 256
)

// These limits apply to the stored records of the change history (feed.go).
const (
	// fullTailBytes is the target size of a record in the shard's history of recent changes. Once the newest record
	// (the tail) has this size, the next log entry begins a new one.
	//
	// The size is a compromise. Followers apply many entries at once, so larger records would save them engine
	// writes. But the leader rewrites the tail for almost every entry, and needs it small. Changing fullTailBytes or
	// maxRecordBytes needs a new feature level.
	fullTailBytes = 256
	// maxRecordBytes limits one record in the shard's history of recent changes. The changes of one log entry
	// normally share a record. When that record reaches this size, the remaining changes go into a new one.
	maxRecordBytes = 64 << 10
)

// maxKeptBytes bounds the values that a shard keeps of one log entry (feed_values.go). It bounds the memory of a
// transaction that rewrites one value many times. Changing it needs a new feature level.
const maxKeptBytes = 128 << 20

// These limits apply to each page of changed records that an incremental backup reads (feed_changed.go).
const (
	// changedHistoryBytes is how much of the change history is read for one page of an incremental backup: some
	// 10,000 changes.
	changedHistoryBytes = 256 << 10
	// A page is full once its keys and values add up to changedRecordBytes.
	changedRecordBytes = 2 << 20
)

// This limit applies to reads of the change history (feed_page.go).
const (
	// maxPageBytes limits how much of the shard's history of recent writes one request scans. All scanned writes
	// count, even those outside the requested hash range.
	maxPageBytes = 1 << 20
)

// These limits apply to the writes that are buffered until the engine commits them (overlay.go).
const (
	// largeValueBytes is the size from which a value gets special treatment, to save memory:
	//   - A buffered value is freed as soon as a later command in the batch reads and overwrites it.
	//   - Several state machines share one buffer for encoding such values (scratchFor).
	//
	// Smaller values take little memory, even if one log entry writes a thousand of them.
	largeValueBytes = 64 << 10
	// A state machine reuses its slices of buffered writes from one batch to the next. It frees a slice instead if
	// the capacity exceeds usualWrites.
	usualWrites = 4096
)

// maxUploads bounds the unfinished transactions in pieces of a shard (txn_pieces.go). Changing it or uploadIdleMs
// needs a new feature level.
const maxUploads = 16

// uploadIdleMs is how long an upload waits for its next piece. It outlasts an election, and another large commit.
var uploadIdleMs = threshold.Size{Normal: 30_000, Tiny: 300}

// maxDeletedBytes ends a step of a job's range deletion. The step reads each string that it removes, and the shard's other
// writes wait for that. All replicas must use the same value.
const maxDeletedBytes = 1 << 20

// maxClientDeletedBytes takes its place for a client, who is promised that each step is atomic. It is the size of an atomic batch.
const maxClientDeletedBytes = command.MaxBatchBytes

// maxFreezes bounds the frozen namespaces of a shard, because each command looks through them. It decides outcomes.
const maxFreezes = 64

// maxTimerWork is the most work that one timer of an etcd counts for. A batch of Reaps that exceeded command.MaxOutput would
// be rolled back each time, and a lease with many keys would never end. Changing it needs a new feature level.
const maxTimerWork = command.MaxOutput / 2

// flushStepKeys bounds the time for which one step of a flush occupies the applier. It decides outcomes, so a change needs
// a new feature level.
var flushStepKeys = threshold.Size{Normal: 512, Tiny: 1}
