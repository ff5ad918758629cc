package rocks

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
)

// withShape derives the sizes of the write-ahead log, the memtables and the levels from DBWriteBufferBytes, the
// memory limit for all memtables.
//
// Keys are spread by hash, so all column families fill at the same pace and are flushed in turn. At any moment the
// memtables are half full on average. Their full sizes can therefore add up to almost twice the memory limit. That
// much is written until every family has been flushed once. A smaller write-ahead log would force flushes before the
// memtables are full.
//
// Level 0 is compacted into what RocksDB calls the base level. This rewrites the base level, so the two levels must
// be of similar size. With many families, the compaction starts after level0Files small flushes. With few families,
// it starts when level 0 reaches the size limit of the base level.
//
// More families make the compactions of level 0 write more. But each family is then smaller, and has fewer deep
// levels to compact. The two effects nearly cancel out, so the total bytes written depend mainly on the ratio of data
// to memory. BenchmarkOverwrites measures that total.
//
// The sizes do not adapt to the number of families or to their data. Changing an option of an open database would
// block all writes, once for each family.
func (c Config) withShape(disk diskspace.Space) Config {
	round := 2 * c.DBWriteBufferBytes
	if disk.CapacityBytes > 0 {
		round = min(round, disk.CapacityBytes/capacityPerWALByte)
	}
	c.MaxTotalWALBytes = cmp.Or(c.MaxTotalWALBytes, max(round, smallWALBytes))
	c.FamilyWriteBufferBytes = cmp.Or(c.FamilyWriteBufferBytes, max(round/usualFamilies, smallMemtableBytes))
	// The disk space that is kept free (the reserve) must be at least the size of the write-ahead log. A flush of all
	// column families, or a compaction of level 0, can write up to that much.
	c.reserve = cmp.Or(c.reserve, max(diskspace.ReserveOf(disk), diskspace.Reserve(c.MaxTotalWALBytes)))
	c.tableBytes = cmp.Or(c.tableBytes, uint64(diskspace.ReserveOf(disk))/tablesPerReserve)
	return c
}

// RocksDB compacts level 1 and deeper levels in pieces. pieceBytes limits the input of one piece, so that the output
// fits into the disk space that the store keeps free.
//
// RocksDB uses the same limit when it writes a table file. It ends the file before the file's key range covers more
// than pieceBytes of data in the next level. Otherwise, compacting one small file of tombstones could mean rewriting
// a whole column family.
func (c *Config) pieceBytes() uint64 { return uint64(c.reserve) / tablesPerReserve * tablesPerPiece }

// baseLevelBytes is the size limit for each of two levels of a column family: level 0, and the level into which level
// 0 is compacted.
func (c *Config) baseLevelBytes() uint64 { return c.MaxTotalWALBytes / 4 }

// maxRecycledBytes limits the work of emptying a dropped space's column family for reuse. If more data than this
// would have to be compacted, the family is removed instead. Removal blocks all writes, so the limit is generous: a
// full level 0 plus one memtable.
func (c *Config) maxRecycledBytes() uint64 { return c.baseLevelBytes() + c.FamilyWriteBufferBytes }
