package fsm

import (
	"hash/crc32"
	"sync/atomic"
)

// removals provides a version for an absent key. The key has not been removed since that version (X12). A read over
// several shards uses the version to tell whether the key has changed.
//
// One version for the whole shard would be correct too, but each expiry would then make all concurrent reads of
// absent keys start over. So keys are hashed into groups, and each group has a version. Only the applier updates the
// versions, and any goroutine may read them.
type removals struct {
	// start is the shard's version when the machine was created. Earlier removals are unknown.
	start  uint64
	groups atomic.Pointer[[removalGroups]atomic.Uint64] // nil before the first removal
}

func groupOf(key []byte) uint32 { return crc32.ChecksumIEEE(key) % removalGroups }

// note records that a key is removed at a version. Call it before the removal is committed to the engine.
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
