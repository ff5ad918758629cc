// Package engine defines the ordered key-value store that a shard needs: many key spaces over
// one write-ahead log.
//
// It has two implementations: kvnode/rocks (RocksDB, a column family per space) and
// shard/engine/mem (the reference, with simulated crashes). Both must pass
// shard/engine/enginetest.
package engine

import "errors"

// Space names one ordered key space. Serial numbers are never reused, not even
// after the space was dropped.
type Space uint32

// Local always exists. It holds the store's own data, as opposed to a shard's.
const Local Space = 0

// ErrNoSpace says that a space was never created or has been dropped. A batch
// that names one is refused whole, before anything is written.
var ErrNoSpace = errors.New("engine: no such space")

// ErrSpaceLimit says that the engine holds as many spaces as it may.
var ErrSpaceLimit = errors.New("engine: too many spaces")

// ErrNotSorted says that an import was given keys out of order.
var ErrNotSorted = errors.New("engine: keys to import are not in ascending order")

// ErrDamaged says that a read has met stored data that is corrupt or unreadable. It concerns
// only the space that was read, which can still be dropped. A failed write never wraps it.
var ErrDamaged = errors.New("engine: the stored data is damaged")

// ErrNotCached says that View.GetCached has not read a key. It says nothing about the key.
var ErrNotCached = errors.New("engine: the key is not cached")

// ErrUnusable says that damage concerns the whole engine: it cannot be opened, or Local cannot be read.
var ErrUnusable = errors.New("engine: the database is damaged")

// ErrClosed says that the engine, or the engine behind a view or an iterator,
// was closed or died in a staged crash.
var ErrClosed = errors.New("engine: closed")

// Engine is safe for concurrent use. ErrNoSpace and ErrSpaceLimit refuse a
// write before it begins. Any other error of a write leaves its outcome open,
// and the engine refuses all further writes.
type Engine interface {
	// CreateSpace creates an empty space. The creation is only as durable as a Commit without sync. If any later
	// batch survives a crash, so does the space.
	CreateSpace() (Space, error)
	// DropSpace removes a space and its keys for good; durable on return.
	// Views taken before stay readable until they are released. Local cannot be
	// dropped.
	DropSpace(Space) error
	// Spaces lists the spaces that exist, Local first, then ascending.
	Spaces() []Space

	// View pins a space for reading.
	View(Space) (View, error)
	// Snapshot fixes the present content of a space.
	Snapshot(Space) (Snapshot, error)

	// Import starts building a space atomically: see Importer.
	Import() (Importer, error)

	// NewBatch returns an empty batch. Release it after use.
	NewBatch() Batch
	// Commit applies the batch to all its spaces at once: a reader, and a
	// restart after any crash, sees all of it or nothing. Batches are recovered
	// in the order of their commits, without gaps. With sync the batch and all
	// before it are durable on return and not visible earlier; without, it
	// survives the death of the process but perhaps not that of the machine.
	Commit(b Batch, sync bool) error
	// Sync makes durable every batch committed before the call.
	Sync() error
	// Sequence returns a number that grows with each committed batch, also across restarts.
	Sequence() uint64
	// SyncedSequence returns a Sequence that is known to be durable, or zero. No crash takes the
	// engine below it. It never waits for the disk.
	SyncedSequence() uint64

	Journal

	// Close releases the engine. It makes nothing durable. It refuses, and
	// leaves the engine open, while a view, a snapshot, an iterator or a batch is held.
	Close() error
}

// Importer builds a new space from a sorted stream. Until Finish the space is invisible and a
// crash discards it. Not safe for concurrent use.
type Importer interface {
	// Add takes the next key, greater than the one before. Both are copied in.
	Add(key, value []byte) error
	// Finish creates the space; durable on return. It is exempt from the space limit, since it
	// replaces another space.
	Finish() (Space, error)
	// Abort gives up what was added. After Finish it has no effect.
	Abort()
}

// Batch collects writes, in order: a later write of a key wins. Not safe for
// concurrent use. Keys and values are copied in.
type Batch interface {
	Put(s Space, key, value []byte)
	Delete(s Space, key []byte)
	// Journal adds a journal record, which is the concatenation of the parts. The batch must also have writes. If the
	// record contains the values of puts, add it after those puts, because it then takes less space.
	Journal(key JournalKey, parts [][]byte)
	// Len is the number of writes, Size their bytes.
	Len() int
	Size() int
	Reset()
	Release()
}

// View reads one space. It is safe for concurrent use, counts its holders, and
// stays valid until the last of them released it, even if the space is dropped
// meanwhile.
type View interface {
	Space() Space
	// Get returns the newest committed value, as a copy that the caller owns.
	Get(key []byte) (value []byte, ok bool, err error)
	// GetMany calls found for each key in order with its newest committed value, which is valid
	// only during that call. The keys are not read from one snapshot. A key that cannot be read
	// fails alone: found is not called for it, and the first such error is returned.
	GetMany(keys [][]byte, found func(i int, value []byte, ok bool)) error
	// GetCached is like GetMany, but never reads from the disk. It may fail for any key with ErrNotCached.
	GetCached(keys [][]byte, found func(i int, value []byte, ok bool)) error
	// Iterate returns an iterator over lower <= key < upper as of this moment.
	// A nil bound is open.
	Iterate(lower, upper []byte) (Iterator, error)
	// Export iterates over a snapshot of the whole space without filling the cache.
	Export() (Iterator, error)
	// CheckFiles reads from the disk, bypassing all caches, each file of the space whose first key is within the
	// bounds, and tests its checksums. That includes overwritten and deleted values. It may take seconds.
	CheckFiles(lower, upper []byte) error
	// Size estimates what the space holds now.
	Size() Size
	// Retain adds a holder; every holder releases once.
	Retain()
	Release()
}

// Snapshot reads one space as it was at one moment, even if the space is dropped meanwhile. Unlike
// an iterator it may be held for hours: it costs disk space, but no memory. It is safe for concurrent
// use, and counts its holders as a View does.
type Snapshot interface {
	// Iterate returns an iterator over lower <= key < upper. Close it before the last Release.
	Iterate(lower, upper []byte) (Iterator, error)
	Retain()
	Release()
}

// Size is an estimate. Overwritten and deleted values may count among the bytes
// until they are compacted away.
type Size struct {
	Keys  uint64 // Keys counts the live keys. An engine may be configured to count only user keys.
	Bytes uint64 // the compressed bytes on disk plus the bytes in memory
}

// Iterator walks a snapshot of a space. It starts unpositioned: call First, Last or a Seek
// before Key. Every move returns Valid; Next and Prev leave an invalid iterator invalid. It
// holds its view until Close. Not safe for concurrent use.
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
	// Err says why the iterator stopped being valid; nil at the end. An iterator
	// never skips what it cannot read.
	Err() error
	Close()
}
