package lru

import (
	"encoding/binary"
	"math"
	"sync/atomic"

	"github.com/miruvor/miruvor/shard/partition"
)

const (
	// maxRecentKeys bounds each half of recentKeys, and so an export to 3 MiB.
	maxRecentKeys = 128 << 10
	// An exported use is a placed hash (u64) and its age in milliseconds (u32), both little-endian.
	useBytes = 12
	maxAgeMs = math.MaxUint32
	// placeShift is the position of the one byte of a hash that a Table ignores.
	placeShift = 32
)

// Time converts the age of the process to the time of Tables and Sweeps. That time starts earlier, so that a new
// process can import old uses in their order.
func Time(elapsedMs uint64) uint64 { return (elapsedMs + maxAgeMs) & timeMask }

// recentKeys lists the most recently used keys of a Table. The buckets cannot do that: they hold only a part of each
// hash, do not tell a key's shard, and take too long to scan.
//
// The list is a ring of two halves. A key is added once to the half that is being filled, so a popular key displaces
// no others. The ring thus has all keys that were used since the other half was begun.
type recentKeys struct {
	ring  []atomic.Uint64 // placed hashes
	added atomic.Uint64
	begun atomic.Uint64 // when the current half was begun, in the unit of Table.lastUse
}

// lacks reports whether the current half may lack a key with this last use.
func (r *recentKeys) lacks(lastUse uint64) bool { return lastUse <= r.begun.Load() }

func (r *recentKeys) add(hash, nowMs uint64) {
	added, size := r.added.Add(1), uint64(len(r.ring))
	r.ring[(added-1)%size].Store(hash)
	if added%(size/2) == 0 {
		r.begun.Store(nowMs + 1)
	}
}

// placed marks a key's hash with the key's rough place among the shards. Unlike a shard's ID, that survives a split.
func placed(hash uint64, key []byte) uint64 {
	return hash&^(math.MaxUint8<<placeShift) | uint64(placeOf(partition.Of(key)))<<placeShift
}

func placeOf(h partition.Hash) uint8 { return uint8(h >> 24) }

// Export appends the latest uses of a shard's keys, and possibly of its neighbours' keys. The result depends neither on
// the table's size nor on its clock.
func (t *Table) Export(uses []byte, shard partition.Range, nowMs uint64) []byte {
	for i := range min(t.recent.added.Load(), uint64(len(t.recent.ring))) {
		hash := t.recent.ring[i].Load()
		if place := uint8(hash >> placeShift); place < placeOf(shard.First) || place > placeOf(shard.Last) {
			continue
		}
		if lastUse := t.lastUse(hash); lastUse > 0 {
			ageMs := nowMs - min(nowMs, lastUse-1)
			uses = binary.LittleEndian.AppendUint64(uses, hash)
			uses = binary.LittleEndian.AppendUint32(uses, uint32(min(ageMs, maxAgeMs)))
		}
	}
	return uses
}

// Import records the uses that another table has exported, unless it knows later ones.
func (t *Table) Import(uses []byte, nowMs uint64) {
	for ; len(uses) >= useBytes; uses = uses[useBytes:] {
		hash, ageMs := binary.LittleEndian.Uint64(uses), uint64(binary.LittleEndian.Uint32(uses[8:]))
		if usedMs := nowMs - min(nowMs, ageMs); t.lastUse(hash) <= usedMs {
			t.record(hash, usedMs)
			t.recent.add(hash, nowMs)
		}
	}
}
