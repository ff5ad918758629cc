package fsm

import (
	"bytes"
	"hash/crc32"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// The type "removals" remembers roughly when each key was last deleted, as an upper bound on the deletion's version.
// Only the goroutine that applies entries updates it, but any goroutine may read it.
//
// A multi-shard read fetches each key twice, to check that nothing has changed. A key that is absent both times may
// have been created and deleted in between. The read therefore starts over if the key's bound is newer than the first
// fetch (X12).
//
// Keys are hashed into groups, with one bound per group. With a single bound per shard, any deletion or expiry would
// restart all reads of absent keys.
type removals struct {
	// start is the shard's version at the creation of the state machine. Deletions before that are unknown. To be
	// safe, every key counts as possibly deleted at this version.
	start uint64
	// The array "groups" tells readers whether a key may have been deleted recently. Each element is an upper bound on
	// the version of its group's latest deletion. The pointer is nil before the first deletion.
	groups atomic.Pointer[[removalGroups]atomic.Uint64]

	// A range has keys of all groups, so its readers need the keys of the latest deletions (B50).
	mu sync.Mutex
	// latest is a ring, in which "count" deletions have been written. It is nil before the first.
	latest *[latestRemovals]removal
	count  uint
	// forgotten is the version of the last deletion that has left the ring.
	forgotten uint64
}

// removal is one deletion. It has only the beginning of a long key.
type removal struct {
	version uint64
	length  uint8
	key     [removalKeyBytes]byte
}

func (r *removal) mayLieIn(keys keyspace.Range) bool {
	key := r.key[:r.length]
	return keys.Contains(key) || (len(key) == removalKeyBytes && bytes.HasPrefix(keys.Start, key))
}

func groupOf(key []byte) uint32 { return crc32.ChecksumIEEE(key) % removalGroups }

// The method "note" remembers the version at which a key is deleted, so that concurrent readers can detect the
// deletion. Call it before the deletion is committed to the engine.
func (r *removals) note(key []byte, version uint64) {
	if r.groups.Load() == nil {
		r.groups.Store(new([removalGroups]atomic.Uint64))
	}
	r.groups.Load()[groupOf(key)].Store(version)

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.latest == nil {
		r.latest = new([latestRemovals]removal)
	}
	oldest := &r.latest[r.count%latestRemovals]
	r.forgotten = oldest.version
	oldest.version, oldest.length = version, uint8(copy(oldest.key[:], key))
	r.count++
}

func (r *removals) last(key []byte) uint64 {
	groups := r.groups.Load()
	if groups == nil {
		return r.start
	}
	return max(r.start, groups[groupOf(key)].Load())
}

// LastRemovalIn is like [Txns.LastRemoval] for all keys in [start, end). An empty end means no limit.
func (t *Txns) LastRemovalIn(start, end []byte) uint64 {
	r, keys := &t.removals, keyspace.Between(start, end)
	r.mu.Lock()
	defer r.mu.Unlock()
	for age := range min(r.count, latestRemovals) {
		if one := &r.latest[(r.count-1-age)%latestRemovals]; one.mayLieIn(keys) {
			return one.version
		}
	}
	return max(r.start, r.forgotten)
}
