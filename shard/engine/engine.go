// Package engine defines the ordered key-value store that a shard needs: many key spaces over
// one write-ahead log.
//
// It has two implementations: kvnode/rocks (RocksDB, a column family per space) and
// shard/engine/mem (the reference, with simulated crashes). Both must pass
// shard/engine/enginetest.
package engine

import "errors"

// Space is the serial number of one ordered key space. A number is never reused, even after its space was dropped.
type Space uint32

// Local always exists. It holds the store's own data, as opposed to a shard's.
const Local Space = 0

// ErrNoSpace says that a space was never created or has been dropped. A batch that writes to such a space is refused
// as a whole, before anything is written.
var ErrNoSpace = errors.New("engine: no such space")

// ErrSpaceLimit says that the engine has reached its limit on the number of spaces.
var ErrSpaceLimit = errors.New("engine: too many spaces")

// ErrNotSorted says that an import was given keys out of order.
var ErrNotSorted = errors.New("engine: keys to import are not in ascending order")

// ErrDamaged says that a read has found stored data that is corrupt or unreadable. The damage concerns only the space
// that was read, and that space can still be dropped. The error of a write never wraps ErrDamaged.
var ErrDamaged = errors.New("engine: the stored data is damaged")

// ErrNotCached says that View.GetCached could not read a key from memory. The key may or may not exist.
var ErrNotCached = errors.New("engine: the key is not cached")

// ErrUnusable says that corrupt or unreadable data makes the whole engine unusable. Either the engine cannot be
// opened, or the store's own data in the space Local cannot be read.
var ErrUnusable = errors.New("engine: the database is damaged")

// ErrClosed says that the engine was closed, or has ended in a simulated crash. The engine's views and iterators
// return this error too.
var ErrClosed = errors.New("engine: closed")

// Engine is an ordered key-value store with many key spaces. It is safe for concurrent use.
//
// A write that fails with ErrNoSpace or ErrSpaceLimit has had no effect. After any other error, the outcome of the
// write is unknown, and the engine refuses all further writes.
type Engine interface {
	// CreateSpace creates an empty space. The creation is only as durable as a Commit without sync. If any later
	// batch survives a crash, so does the space.
	CreateSpace() (Space, error)
	// DropSpace deletes a space with all its keys. The deletion is durable on return. Existing views of the space stay
	// readable until they are released. The space Local cannot be dropped.
	DropSpace(Space) error
	// Spaces lists the spaces that exist, Local first, then ascending.
	Spaces() []Space

	// View returns a handle for reading a space. The handle stays valid until it is released, even if the space is
	// dropped.
	View(Space) (View, error)
	// FixedView returns a fixed view of the current content of a space.
	FixedView(Space) (FixedView, error)

	// Hide keeps later writes to a space from its readers until the Veil is lifted, so that several batches can appear
	// at once. Meanwhile all views, new fixed views and new iterators show the space as it is now. A crash lifts the
	// veil. Only the space's one writer may call Hide, and not while the space is hidden.
	Hide(Space) (Veil, error)

	// Import starts building a new space from sorted keys. The space appears all at once, at Importer.Finish.
	Import() (Importer, error)

	// NewBatch returns an empty batch. Release it after use.
	NewBatch() Batch
	// Commit applies the batch atomically, even if it writes to several spaces. Readers see the whole batch or none
	// of it, even after a crash. If a batch survives a crash, so do all earlier batches.
	//
	// If "sync" is true, the batch is made durable before readers see it and before Commit returns. If "sync" is
	// false, the batch survives a process crash, but a machine crash may lose it.
	Commit(b Batch, sync bool) error
	// Sync makes durable every batch committed before the call.
	Sync() error
	// Sequence returns a number that grows with each committed batch, also across restarts.
	Sequence() uint64
	// SyncedSequence returns the sequence number of the newest batch that is known to be durable. It returns zero if
	// there is no such batch. No crash can set Sequence back below this number. The call never waits for the disk.
	SyncedSequence() uint64

	Journal

	// Close closes the engine, without syncing it. If a view, fixed view, iterator or batch has not been released,
	// Close returns an error and the engine stays open.
	Close() error
}

// Veil hides the writes to a space (see Engine.Hide).
type Veil interface {
	// FlushLags reports whether many further writes to the space would make the engine delay those to all spaces.
	FlushLags() bool
	// Lift shows the hidden writes. Call it once.
	Lift()
}

// Weight estimates how long a batch occupies an engine, in bytes. Even the smallest write costs as much as copying 1 KiB.
func Weight(writes, bytes int) int { return writes<<10 + bytes }

// Importer builds a new space from a sorted stream. Until Finish the space is invisible and a
// crash discards it. Not safe for concurrent use.
type Importer interface {
	// Add copies a key and its value into the new space. The key must be greater than the previous key.
	Add(key, value []byte) error
	// Finish creates the space, which is durable on return. The limit on the number of spaces does not apply, because
	// an imported space replaces another space.
	Finish() (Space, error)
	// Abort discards the added keys. After Finish it has no effect.
	Abort()
}

// Batch collects writes, in order: a later write of a key wins. Not safe for
// concurrent use. Keys and values are copied in.
type Batch interface {
	Put(s Space, key, value []byte)
	Delete(s Space, key []byte)
	// Journal adds a journal record, which is the concatenation of the given parts. The batch must also have at least
	// one write. Call Journal after Put: the engine can then save disk space if the same value is in both a Put and
	// the record.
	Journal(key JournalKey, parts [][]byte)
	// Len returns the number of writes, and Size returns their total size in bytes.
	Len() int
	Size() int
	Reset()
	Release()
}

// View reads one space. It is safe for concurrent use. A View is reference-counted, and stays valid until its last
// Release, even if the space is dropped meanwhile.
type View interface {
	Space() Space
	// Get returns the newest committed value, as a copy that the caller owns.
	Get(key []byte) (value []byte, ok bool, err error)
	// GetMany reads the newest committed value of each key, but not all as of one moment. It calls the callback for
	// keys[0], keys[1] and so on. A value is valid only until the callback returns. Keys that cannot be read are
	// skipped, and the first read error is returned at the end.
	GetMany(keys [][]byte, found func(i int, value []byte, ok bool)) error
	// GetCached is like GetMany, but never reads from the disk. It may fail for any key with ErrNotCached.
	GetCached(keys [][]byte, found func(i int, value []byte, ok bool)) error
	// Iterate returns an iterator over lower <= key < upper as of this moment.
	// A nil bound is open.
	Iterate(lower, upper []byte) (Iterator, error)
	// Export iterates over the whole space as of this moment, without filling the cache.
	Export() (Iterator, error)
	// CheckFiles verifies the checksums of the space's files. A file is checked if its first key is within the
	// bounds. The check reads from the disk, bypassing all caches, and also covers overwritten and deleted values.
	// The call may take seconds.
	CheckFiles(lower, upper []byte) error
	// Size estimates what the space holds now.
	Size() Size
	// Retain adds a reference to the view. Each reference needs one call of Release.
	Retain()
	Release()
}

// FixedView reads one space as it was at one moment, even if the space is dropped meanwhile. Unlike an iterator, a
// FixedView may be held for hours, because it costs disk space but no memory. It is safe for concurrent use, and is
// reference-counted like a View.
type FixedView interface {
	// Get returns a copy that the caller owns. Unlike a seek, it does not step over the deleted keys behind a missing one.
	Get(key []byte) (value []byte, ok bool, err error)
	// Iterate returns an iterator over lower <= key < upper. Close it before the last Release.
	Iterate(lower, upper []byte) (Iterator, error)
	Retain()
	Release()
}

// Size estimates how much data a space holds.
type Size struct {
	Keys uint64 // Keys counts the live keys. An engine may be configured to count only user keys.
	// Bytes is the disk space that a copy of the space needs: its live records, compressed.
	Bytes uint64
	// HeldBytes is what the space takes now, on disk and in memory, with its overwritten and deleted values.
	HeldBytes uint64
}

// Iterator walks a space as of one moment. It starts unpositioned: call First, Last or a Seek method before Key. Every
// method that moves the iterator reports whether the new position is valid. Next and Prev leave an invalid iterator
// invalid. The iterator holds a reference to its view until Close. It is not safe for concurrent use.
type Iterator interface {
	First() bool
	Last() bool
	// SeekGE moves to the first key >= key, SeekLT to the last key < key.
	SeekGE(key []byte) bool
	SeekLT(key []byte) bool
	Next() bool
	Prev() bool
	Valid() bool
	// Key and Value are valid until the iterator moves.
	Key() []byte
	Value() []byte
	// Err returns the error that made the iterator invalid, or nil if it has merely reached the end. An iterator
	// stops with an error at unreadable data, and never skips such data.
	Err() error
	// OnProgress sets a function that the iterator calls after each bounded amount of work, also within a move, since
	// any number of deleted keys can lie between two live ones. The move has passed all keys before "at", in its
	// direction, and found none. That key itself may be live, and is valid only during the call.
	//
	// If the function returns an error, the iterator is invalid with that error until its next seek. Replicas keep
	// different amounts of deleted data, so no applied result may depend on these calls.
	OnProgress(report func(at []byte) error)
	Close()
}
