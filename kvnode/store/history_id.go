package store

import (
	"encoding/binary"
	"hash/crc32"
)

// historyID is the number with which a store marks the entries that it proposes (F28). No copy of the store may repeat
// it. One that starts on an old directory draws another nonce. A virtual machine that is reverted with its memory keeps
// the nonce, but its wall clock then steps against its monotonic one.
type historyID struct {
	id uint32
	// clock is the value of Store.ownClock from which the ID derives.
	clock int64
}

// maxClockStepMs is the largest step of the wall clock that keeps a store's history ID.
const maxClockStepMs = 1000

// currentHistoryID never returns zero. Any goroutine may call it.
func (s *Store) currentHistoryID() uint32 {
	for {
		last, clock := s.historyID.Load(), s.ownClock()
		if last != nil && distance(last.clock, clock) <= maxClockStepMs {
			return last.id
		}
		seed := binary.LittleEndian.AppendUint64(nil, s.config.Local.Boot.Nonce)
		seed = binary.LittleEndian.AppendUint64(seed, uint64(clock))
		if last != nil { // The clock may step back to a former value.
			seed = binary.LittleEndian.AppendUint32(seed, last.id)
		}
		if next := (&historyID{max(1, crc32.ChecksumIEEE(seed)), clock}); s.historyID.CompareAndSwap(last, next) {
			return next.id
		}
	}
}

// historyIDOf implements shard.Config.HistoryID for a replica. Below the floor, a history ID could give an entry a format
// above the level of its shard, which the former release might not read.
func (s *Store) historyIDOf(h *replicaHandle) uint32 {
	if h.belowFloor() {
		return 0
	}
	return s.currentHistoryID()
}
