package rocks

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
)

// withShape derives the sizes of the write-ahead log, the memtables and the levels from the budget for all memtables.
//
// Keys are hashed, so all column families fill at the same pace and are flushed in turn. The average memtable is then
// half full, and flushing every family once writes almost twice the budget. The write-ahead log must hold that much,
// or else it forces smaller flushes.
//
// A compaction of level 0 rewrites the family's base level, so the two levels must be of similar size. With many
// families, level 0 collects level0Files small flushes. With few families, RocksDB compacts level 0 when it reaches
// the size limit of the base level. More families write more in this step, but each family is smaller and has fewer
// levels below. The bytes written therefore depend on the ratio of data to budget, and hardly on the number of
// families. BenchmarkOverwrites measures those bytes.
//
// No size depends on the families or their data, because changing an option of an open database blocks all writes,
// once for each family.
func (c Config) withShape(disk diskspace.Space) Config {
	round := 2 * c.DBWriteBufferBytes
	if disk.CapacityBytes > 0 {
		round = min(round, disk.CapacityBytes/capacityPerWALByte)
	}
	c.MaxTotalWALBytes = cmp.Or(c.MaxTotalWALBytes, max(round, smallWALBytes))
	c.FamilyWriteBufferBytes = cmp.Or(c.FamilyWriteBufferBytes, max(round/usualFamilies, smallMemtableBytes))
	// The reserve must be at least the size of the write-ahead log, because that size bounds the output of a flush of
	// all families, or of a compaction of level 0.
	c.reserve = cmp.Or(c.reserve, max(diskspace.ReserveOf(disk), diskspace.Reserve(c.MaxTotalWALBytes)))
	c.tableBytes = cmp.Or(c.tableBytes, uint64(diskspace.ReserveOf(disk))/tablesPerReserve)
	return c
}

// pieceBytes bounds the input of a compaction below level 0, so that its output fits the reserve.
// RocksDB also ends a table file before it overlaps more than that in the next level. Otherwise
// one small file of tombstones would span a whole family.
func (c *Config) pieceBytes() uint64 { return uint64(c.reserve) / tablesPerReserve * tablesPerPiece }

// baseLevelBytes bounds level 0 of a family, and the level into which it is compacted.
func (c *Config) baseLevelBytes() uint64 { return c.MaxTotalWALBytes / 4 }

// maxRecycledBytes is the most data that is worth compacting to empty a column family for reuse. The limit covers a
// full level 0 and a memtable. It is this generous because the alternative, removing the family, blocks all writes.
func (c *Config) maxRecycledBytes() uint64 { return c.baseLevelBytes() + c.FamilyWriteBufferBytes }
