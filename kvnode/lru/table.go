// Package lru chooses the keys that a cache evicts: approximately those that were used least recently (R57).
//
// A Table remembers when keys were last used, in a fixed amount of memory. A Sweep cycles through the keys of one
// cache in one shard, and picks those that the Table shows to be among the oldest. It also estimates the age of the
// keys that it would evict next, so that a router can compare the shards. Tables and Sweeps are neither replicated
// nor persisted, because evicting the wrong key costs only a cache miss. A leader can export its latest uses for the
// next one (recent.go).
//
// The package has no goroutine, clock or engine, and imports only shard/partition of the project.
package lru

import (
	"sync/atomic"

	"github.com/twmb/murmur3"
)

const (
	// bucketSlots is chosen so that a bucket fills one CPU cache line.
	bucketSlots = 8
	slotBytes   = 8
	// The upper bits of a slot hold part of a key's hash. The lower timeBits bits hold the time of the key's last
	// use, in milliseconds. 2^40 ms are 34 years.
	timeBits = 40
	timeMask = 1<<timeBits - 1
)

// Table is a hash table of fixed size that records when keys were last used. A full bucket forgets its oldest key, so
// the table keeps roughly the most recently used keys. It is safe for concurrent use, but a race can lose the record
// of one use.
type Table struct {
	buckets []bucket
	recent  recentKeys
}

type bucket [bucketSlots]atomic.Uint64

// NewTable returns a table of the given size in bytes. Each key takes about 9 bytes.
func NewTable(bytes int) *Table {
	half := min(max(1, bytes/slotBytes/16), maxRecentKeys)
	return &Table{
		buckets: make([]bucket, max(1, (bytes/slotBytes-2*half)/bucketSlots)),
		recent:  recentKeys{ring: make([]atomic.Uint64, 2*half)},
	}
}

// Touch records a use of a key. The time is in milliseconds on a monotonic clock (see [Time]).
func (t *Table) Touch(key []byte, nowMs uint64) {
	hash := murmur3.Sum64(key)
	if before := t.record(hash, nowMs); t.recent.lacks(before) {
		t.recent.add(placed(hash, key), nowMs)
	}
}

// record sets the time of a key's last use, and returns what lastUse would have returned before.
func (t *Table) record(hash, usedMs uint64) (before uint64) {
	b := t.bucketOf(hash)
	target, oldest := 0, uint64(timeMask)
	for i := range b {
		slot := b[i].Load()
		if sameKey(slot, hash) {
			target, before = i, slot&timeMask
			break
		}
		if used := slot & timeMask; used < oldest {
			target, oldest = i, used
		}
	}
	b[target].Store(hash&^timeMask | (usedMs+1)&timeMask)
	return before
}

// lastUse returns when the key with this hash was last used. The result is the time in milliseconds plus one. This
// leaves zero to mean that the key is not in the table.
func (t *Table) lastUse(hash uint64) uint64 {
	b := t.bucketOf(hash)
	for i := range b {
		if slot := b[i].Load(); sameKey(slot, hash) {
			return slot & timeMask
		}
	}
	return 0
}

func (t *Table) bucketOf(hash uint64) *bucket {
	return &t.buckets[uint64(uint32(hash))*uint64(len(t.buckets))>>32]
}

func sameKey(slot, hash uint64) bool { return (slot^hash)&^timeMask == 0 }
