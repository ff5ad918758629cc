package fsm

import "github.com/miruvor/miruvor/shard/command"

// For collection_cache.go.
const (
	// cachedOverhead is the memory that a cached record takes in addition to its key and value.
	cachedOverhead = 160
	// A value larger than 1/maxShare of the cache's limit is not cached, because it would displace too many other
	// values.
	maxShare = 8
)

// For collection_reclaim.go.
const (
	// fewValues is the maximum number of large values that a write deletes immediately, instead of listing them as
	// garbage for a later Reclaim. A queue whose consumers keep up therefore needs no Reclaim. Changing fewValues
	// needs a new feature level.
	fewValues = 8
)

// For collection_trees.go.
const (
	// usualTreeChanges bounds the capacity of trees.changes that stays allocated between batches. The bound matters
	// because a store has hundreds of state machines.
	usualTreeChanges = 1024
)

// For cost.go.
const (
	// copyDiscount is the approximate factor by which copying a byte is faster than reading and decoding it in an op.
	copyDiscount = 16
	// minNodeBytes is the least number of bytes that is charged for reading a node, because each read has a fixed
	// cost.
	minNodeBytes = 1 << 10
)

// For counters.go, counters_cursor.go and split_counters.go.
const (
	// usualNamespaces bounds the counters that stay in memory between batches, at about 600 bytes each.
	usualNamespaces = 128
	// minCountedBytes is the least that a record takes from the budget of a Count. Changing it needs a new feature
	// level.
	minCountedBytes = 2 << 10
	// maxTalliedNamespaces bounds the namespaces whose counters are held in memory while a split copies a shard.
	// Further namespaces need a second pass. A cluster has at most 1,000 namespaces, but gRPC clients can write keys
	// with the prefix of any namespace.
	maxTalliedNamespaces = 2 << 10
)

// For expiry.go.
const (
	// MaxReap bounds the records that one command reaps.
	MaxReap = 256
)

// For feed_recent.go.
const (
	// recentBytes is the size of each of the two buffers in which a leader keeps its newest changes.
	recentBytes = 8 << 10
)

// For removals.go.
const (
	removalGroups = 1024
)

// For run.go.
const (
	// MaxEffects bounds the estimated bytes that one entry writes. A machine whose uncommitted writes reach this size
	// must also commit them. The bound is needed because a command of a few bytes can write megabytes, on every
	// replica and again after each restart.
	MaxEffects = 16 << 20
)

// For sessions.go.
const (
	// SessionRetention is how long the outcome of a write is stored at most, in ms.
	SessionRetention = 10 * 60 * 1000
	// MaxOutcomeBytes bounds one stored outcome. If an outcome is larger, only the write's sequence number is stored.
	MaxOutcomeBytes = command.MaxOutcome
	// maxSlotBytes bounds the stored outcomes of one log entry. For writes beyond the limit, only the sequence
	// numbers are stored. The limit exists because the outcomes share one record, and each record of a snapshot must
	// fit into a message.
	maxSlotBytes = 4 << 20
)

// For txn_table.go.
const (
	// maxListed bounds the transactions in one list (X9).
	maxListed = 256
)

// For feed.go.
const (
	// fullTailBytes is the size at which the history's newest record, the tail, is full: the next entry begins a new
	// record. A leader rewrites the tail for almost every entry, so a larger tail would cost the leader more than it
	// saves the followers. Changing fullTailBytes or maxRecordBytes needs a new feature level.
	fullTailBytes = 256
	// maxRecordBytes is the size at which a history record is closed even in the middle of an entry.
	maxRecordBytes = 64 << 10
)

// For feed_changed.go.
const (
	// changedHistoryBytes is how much of the history is read for one page of changed records: some 10,000 changes.
	changedHistoryBytes = 256 << 10
	// changedRecordBytes is the size at which a page of changed records ends.
	changedRecordBytes = 2 << 20
)

// For feed_page.go.
const (
	// maxPageBytes bounds the bytes of changes that are read for one page, including changes outside the requested
	// hash range.
	maxPageBytes = 1 << 20
)

// For overlay.go.
const (
	// largeValueBytes is the size from which the overlay drops a value that a later write of the same batch
	// overwrites. Keeping smaller values is harmless, even the thousand that one entry may produce.
	largeValueBytes = 64 << 10
	// usualWrites bounds the capacity that a machine's lists of writes keep allocated between batches.
	usualWrites = 4096
)
