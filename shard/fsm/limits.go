package fsm

import "github.com/miruvor/miruvor/shard/command"

// For collection_cache.go.
const (
	// cachedOverhead is the memory of a record beside its key and value.
	cachedOverhead = 160
	// A value above 1/maxShare of the limit is not kept, because it would displace too many.
	maxShare = 8
)

// For collection_reclaim.go.
const (
	// fewValues is the most large values that a write deletes at once instead of listing them. A queue whose jobs
	// are taken as they come then needs no Reclaim. Changing it needs a new feature level.
	fewValues = 8
)

// For collection_trees.go.
const (
	// usualTreeChanges bounds the memory that stays allocated between batches, because a store has
	// hundreds of machines.
	usualTreeChanges = 1024
)

// For cost.go.
const (
	// copyDiscount is about how much faster a byte is copied than an op reads and decodes it.
	copyDiscount = 16
	// minNodeBytes is the least that reading a node counts, because even a short node takes a read.
	minNodeBytes = 1 << 10
)

// For counters.go, counters_cursor.go and split_counters.go.
const (
	// usualNamespaces bounds the counters that stay in memory between batches, at about 600 bytes each.
	usualNamespaces = 128
	// minCountedBytes is the least that a record takes from the budget of a Count. Changing it needs a new feature
	// level.
	minCountedBytes = 2 << 10
	// maxTalliedNamespaces bounds the counters that the copy of a split holds in memory. A cluster has at most
	// 1,000 namespaces, but clients of gRPC can write any prefix. Further ones cost a second pass.
	maxTalliedNamespaces = 2 << 10
)

// For expiry.go.
const (
	// MaxReap bounds the records that one command reaps.
	MaxReap = 256
)

// For feed_recent.go.
const (
	// recentBytes is the size of each of the two buffers of recent.
	recentBytes = 8 << 10
)

// For removals.go.
const (
	removalGroups = 1024
)

// For run.go.
const (
	// MaxEffects bounds the estimated output of an entry, and is the overlay size that forces a
	// commit. A command of a few bytes can write megabytes, on every replica and again after each
	// restart.
	MaxEffects = 16 << 20
)

// For sessions.go.
const (
	// SessionRetention is how long the outcome of a write is stored at most, in ms.
	SessionRetention = 10 * 60 * 1000
	// MaxOutcomeBytes bounds one outcome. Of a larger one only the sequence is stored.
	MaxOutcomeBytes = command.MaxOutcome
	// maxSlotBytes bounds the outcomes of one entry in the same way: its record has to
	// fit a message, like any other pair of a snapshot.
	maxSlotBytes = 4 << 20
)

// For txn_table.go.
const (
	// maxListed bounds the transactions in one list (X9).
	maxListed = 256
)

// For feed.go.
const (
	// Changing either size needs a new feature level. fullTailBytes is the size from which the next entry begins a
	// new record. A leader writes the tail for almost every entry, so a larger one would cost it more than
	// followers save.
	fullTailBytes = 256
	// maxRecordBytes is the size at which a record ends within an entry.
	maxRecordBytes = 64 << 10
)

// For feed_changed.go.
const (
	// changedHistoryBytes of changes are read for a page of changed records: some 10,000 changes.
	changedHistoryBytes = 256 << 10
	// changedRecordBytes is the size at which a page of changed records ends.
	changedRecordBytes = 2 << 20
)

// For feed_page.go.
const (
	// maxPageBytes bounds the changes that a page reads, whether or not they are in its range.
	maxPageBytes = 1 << 20
)

// For overlay.go.
const (
	// largeValueBytes is the size from which an overwritten value is dropped. A thousand smaller
	// ones, as one entry may produce, are harmless.
	largeValueBytes = 64 << 10
	// usualWrites bounds the memory that stays allocated between batches, like usualTreeChanges.
	usualWrites = 4096
)
