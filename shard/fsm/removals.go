package fsm

import (
	"hash/crc32"
	"sync/atomic"
)

// A read over several shards reads each key twice, to check that nothing has changed. A key that is absent both times
// could still have been created and deleted in between. The type "removals" detects that case (X12). For each key, it
// gives an upper bound on the version of the latest deletion.
//
// Keys are hashed into groups, and each group shares one bound. A single bound for the whole shard would be correct
// too. But then the expiry of any key would make all concurrent reads of absent keys start over. Only the applier
// updates the bounds, and any goroutine may read them.
type removals struct {
	// start is the version of the shard's newest write when the state machine was created. Earlier deletions are not
	// tracked, so every key is treated as if it had been deleted at this version.
	start uint64
	// Keys are hashed into groups, and this array holds one version per group. No tracked deletion in the group has a
	// higher version. The pointer is nil before the first deletion.
	groups atomic.Pointer[[removalGroups]atomic.Uint64]
}

func groupOf(key []byte) uint32 { return crc32.ChecksumIEEE(key) % removalGroups }

// The method "note" remembers the version at which a key is deleted, so that concurrent readers can detect the
// deletion. Call it before the deletion is committed to the engine.
func (r *removals) note(key []byte, version uint64) {
	if r.groups.Load() == nil {
		r.groups.Store(new([removalGroups]atomic.Uint64))
	}
	r.groups.Load()[groupOf(key)].Store(version)
}

func (r *removals) last(key []byte) uint64 {
	groups := r.groups.Load()
	if groups == nil {
		return r.start
	}
	return max(r.start, groups[groupOf(key)].Load())
}
