package rocks

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
)

// withShape derives the sizes of the write-ahead log, the memtables and the levels from DBWriteBufferBytes.
//
// Keys are spread by hash, so all column families fill at the same pace and are flushed one after another. The
// average memtable is therefore half full, and the maximum sizes may add up to twice the memory limit. The
// write-ahead log gets twice the memory limit too. A smaller log would force flushes before the memtables are full.
//
// Each compaction of level 0 rewrites the next level in use, which RocksDB calls the base level. To keep that cheap,
// the two levels get similar sizes. The compaction starts when level 0 has level0Files files, or reaches the base
// level's size limit.
//
// The number of families hardly affects the total bytes written (BenchmarkOverwrites). With more families, compacting
// level 0 costs more, but each family has fewer levels. What matters is the ratio of data to memory.
//
// The sizes stay fixed while the database is open, because changing a family's options blocks all writes.
func (c Config) withShape(disk diskspace.Space) Config {
	round := 2 * c.DBWriteBufferBytes
	if disk.CapacityBytes > 0 {
		round = min(round, disk.CapacityBytes/capacityPerWALByte)
	}
	c.MaxTotalWALBytes = cmp.Or(c.MaxTotalWALBytes, max(round, smallWALBytes))
	c.FamilyWriteBufferBytes = cmp.Or(c.FamilyWriteBufferBytes, max(round/usualFamilies, smallMemtableBytes))
	// The reserve must be at least the size of the write-ahead log. A flush of all column families, or a compaction of
	// level 0, can write up to that much.
	c.reserve = cmp.Or(c.reserve, max(diskspace.ReserveOf(disk), diskspace.Reserve(c.MaxTotalWALBytes)))
	c.tableBytes = cmp.Or(c.tableBytes, uint64(diskspace.ReserveOf(disk))/tablesPerReserve)
	return c
}

// pieceBytes returns the most input that one compaction should read, except in level 0. The limit makes the output
// fit into the disk space that the store keeps free.
//
// RocksDB also splits its output files, so that each overlaps at most this much data in the next level. Without that
// rule, compacting one small file of tombstones could rewrite a whole column family.
func (c *Config) pieceBytes() uint64 { return uint64(c.reserve) / tablesPerReserve * tablesPerPiece }

// baseLevelBytes is the size limit for each of two levels of a column family: level 0, and the level into which level
// 0 is compacted.
func (c *Config) baseLevelBytes() uint64 { return c.MaxTotalWALBytes / 4 }

// To reuse the column family of a dropped space, the engine compacts the old data away. maxRecycledBytes returns the
// most data that it will compact for this purpose. A family with more is removed instead. Removal blocks all writes,
// so the limit is generous: a full level 0 plus one memtable.
func (c *Config) maxRecycledBytes() uint64 { return c.baseLevelBytes() + c.FamilyWriteBufferBytes }
