package rocks

import (
	"github.com/linxGnu/grocksdb"
)

// endIdleStall makes RocksDB look for compactions if RocksDB has stopped writes and runs nothing that would end the
// stall. Before version 8.7, RocksDB can miss a compaction that is due. It would look again only after a flush, and
// without writes there is no flush.
func (e *Engine) endIdleStall() {
	if !e.stalledIdle() {
		return
	}
	e.config.Log.Warn("RocksDB has stopped writes and runs no flush or compaction; scheduling compactions",
		"remedy", "if this repeats, look for an error in "+e.config.Dir+"/LOG and restart the store")
	// Suggesting a compaction makes RocksDB recompute which compactions are due. No shard has this key, so the
	// suggestion itself adds no work.
	nothing := grocksdb.Range{Start: []byte{0xff}, Limit: []byte{0xff}}
	e.eachSpace(func(f *family) { f.suggestCompaction(nothing) })
}

// stalledIdle reports whether RocksDB has stopped writes while it runs nothing that would end the stall. It does not
// take e.gate, which a stall can block.
func (e *Engine) stalledIdle() bool {
	e.upkeep.RLock()
	defer e.upkeep.RUnlock()
	return !e.closed && e.property("rocksdb.is-write-stopped") > 0 &&
		e.property("rocksdb.num-running-flushes")+e.property("rocksdb.num-running-compactions") == 0
}
