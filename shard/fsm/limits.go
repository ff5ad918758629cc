package fsm

// For collection_cache.go.
const (
	// cachedOverhead is the memory of a record beside its key and value.
	cachedOverhead = 160
	// A value above 1/maxShare of the limit is not kept, because it would displace too many.
	maxShare = 8
)

// For collection_reclaim.go.
const (
	// fewValues is the most large values that a write deletes at once instead of listing them. A queue whose
	// jobs are taken as they come then needs no Reclaim. It belongs to the feature level.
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
	// minNodeBytes is what a short node counts, because it takes a read too.
	minNodeBytes = 1 << 10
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
	MaxOutcomeBytes = 64 << 10
	// maxSlotBytes bounds the outcomes of one entry in the same way: its record has to
	// fit a message, like any other pair of a snapshot.
	maxSlotBytes = 4 << 20
)

// For txn_table.go.
const (
	// maxListed bounds the transactions in one list (X9).
	maxListed = 256
)
