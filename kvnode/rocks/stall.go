package rocks

import (
	"github.com/linxGnu/grocksdb"
)

// endIdleStall works around a bug in RocksDB before 8.7. RocksDB can stop writes to wait for a compaction, but fail
// to schedule that compaction. Only a flush would trigger the scheduling again, and without writes there is no flush.
// endIdleStall detects this state and triggers the scheduling.
func (e *Engine) endIdleStall() {
	if !e.stalledIdle() {
		return
	}
	e.config.Log.Warn("RocksDB has stopped writes and runs no flush or compaction; scheduling compactions",
		"remedy", "if this repeats, look for an error in "+e.config.Dir+"/LOG and restart the store")
	// Suggesting a compaction makes RocksDB recompute which compactions are due. The suggested range holds no key of
	// any shard, so the suggestion itself adds no work.
	nothing := grocksdb.Range{Start: []byte{0xff}, Limit: []byte{0xff}}
	e.eachSpace(func(f *family) { f.suggestCompaction(nothing) })
}

// stalledIdle reports whether RocksDB has stopped writes but is running no flush or compaction, so that the stall
// would never end. It avoids the lock e.gate, because stalled writes hold that lock.
func (e *Engine) stalledIdle() bool {
	e.upkeep.RLock()
	defer e.upkeep.RUnlock()
	return !e.closed && e.property("rocksdb.is-write-stopped") > 0 &&
		e.property("rocksdb.num-running-flushes")+e.property("rocksdb.num-running-compactions") == 0
}
