package rocks

import (
	"math"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/kvnode/rocks/memtable"
)

// options holds RocksDB's option objects and its block cache. They must not be destroyed while the database is open.
type options struct {
	db     *grocksdb.Options // the options of the database and of every column family
	tables *grocksdb.BlockBasedTableOptions
	cache  *grocksdb.Cache
	read   *grocksdb.ReadOptions // the options of point reads
	cached *grocksdb.ReadOptions // the options of point reads that must not use the disk
	write  *grocksdb.WriteOptions
	sync   *grocksdb.WriteOptions
}

func newOptions(c Config) *options {
	o := &options{
		db:     newDBOptions(c),
		tables: grocksdb.NewDefaultBlockBasedTableOptions(),
		cache:  grocksdb.NewLRUCache(c.BlockCacheBytes),
		read:   grocksdb.NewDefaultReadOptions(),
		cached: grocksdb.NewDefaultReadOptions(),
		write:  grocksdb.NewDefaultWriteOptions(),
		sync:   grocksdb.NewDefaultWriteOptions(),
	}
	o.cached.SetReadTier(grocksdb.BlockCacheTier)
	o.sync.SetSync(true)
	o.durability(c)
	o.families(c)
	o.upkeep(c)
	return o
}

// newDBOptions returns the base options of the database. On a small disk, it turns off RocksDB's preallocation of
// files. Each flush starts a new write-ahead log file, which RocksDB would preallocate at the size of a full
// memtable. A few flushes could then use up the disk space that the store keeps free.
func newDBOptions(c Config) *grocksdb.Options {
	base := memtable.NewOptions()
	if uint64(c.reserve) >= usualFamilies*smallMemtableBytes {
		return base
	}
	defer base.Destroy()
	o, err := grocksdb.GetOptionsFromString(base, "allow_fallocate=false")
	invariant.NoError(err, "turn preallocation off")
	return o
}

// durability sets the options that decide what survives a crash. Every commit is in the page cache when it returns,
// and so survives a process crash. After a machine crash, the database has all commits up to some point and none
// after it (see trimLogs).
func (o *options) durability(c Config) {
	o.db.SetCreateIfMissing(true)
	o.db.SetCreateIfMissingColumnFamilies(true)
	o.db.SetManualWALFlush(false)
	o.db.SetWALRecoveryMode(grocksdb.PointInTimeRecovery)
	o.db.SetMaxTotalWalSize(c.MaxTotalWALBytes)
	// With an endless TTL, RocksDB moves old write-ahead logs to its archive directory and never deletes them. The
	// engine deletes them itself, in archive.prune. Some versions, such as 9.10, compute a file's age unsigned. After
	// the clock has stepped back, that age exceeds every TTL but the largest.
	o.db.SetWALTtlSeconds(math.MaxUint64)
	o.db.SetDbWriteBufferSize(c.DBWriteBufferBytes)
}

func (o *options) families(c Config) {
	o.db.SetWriteBufferSize(c.FamilyWriteBufferBytes)
	// Allow four memtables per column family. With only two, writes would stop during a flush.
	o.db.SetMaxWriteBufferNumber(4)
	// Make memtables allocate their memory in small blocks, because even a nearly empty memtable takes one block.
	// With the default of 1 MiB, a few dozen column families would use up Config.DBWriteBufferBytes. With 16 KiB, 256
	// families take at most an eighth of that limit, even on the smallest store.
	o.db.SetArenaBlockSize(16 << 10)
	o.db.SetCompression(grocksdb.LZ4Compression)
	o.db.SetLevelCompactionDynamicLevelBytes(true)
	o.db.SetTargetFileSizeBase(c.tableBytes)
	o.db.SetMaxCompactionBytes(c.pieceBytes())
	o.db.SetMaxBytesForLevelBase(c.baseLevelBytes())
	o.db.SetLevel0FileNumCompactionTrigger(level0Files)

	o.tables.SetBlockCache(o.cache)
	// Keep indexes and filters in the block cache. Otherwise nothing would limit their memory.
	o.tables.SetCacheIndexAndFilterBlocks(true)
	o.tables.SetCacheIndexAndFilterBlocksWithHighPriority(true)
	o.tables.SetPinL0FilterAndIndexBlocksInCache(true)
	o.tables.SetFilterPolicy(grocksdb.NewBloomFilterFull(10))
	o.tables.SetFormatVersion(5)
	endBlocksEarly(o.tables)
	// CRC32C is slow in Debian's RocksDB, which computes it without hardware support.
	o.tables.SetChecksum(checksumXXH3)
	// Partition the indexes and filters. Unpartitioned ones would save 2 to 6 us per get while they fit the cache.
	// But once they outgrow the cache, each get would read hundreds of KiB.
	o.tables.SetIndexType(grocksdb.KTwoLevelIndexSearchIndexType)
	o.tables.SetPartitionFilters(true)
	o.db.SetBlockBasedTableFactory(o.tables)
}

// checksumXXH3 is the value of the C++ constant rocksdb::ChecksumType::kXXH3, which RocksDB's C API does not export.
const checksumXXH3 = 4

func (o *options) upkeep(c Config) {
	// Turn automatic compactions off if the config asks for that. Writes keep working, because RocksDB then no longer
	// stalls them when table files pile up.
	o.db.SetDisableAutoCompactions(c.NoCompactions)
	o.db.SetMaxOpenFiles(c.MaxOpenFiles)
	o.db.SetMaxBackgroundJobs(c.BackgroundJobs)
	o.db.SetBytesPerSync(1 << 20)         // avoids a burst of dirty pages after a compaction
	o.db.SetSkipStatsUpdateOnDBOpen(true) // do not read table files at startup just for statistics
	o.db.SetMaxManifestFileSize(64 << 20) // limit the MANIFEST, which grows with each created or dropped family
	o.db.SetKeepLogFileNum(4)
	o.db.SetMaxLogFileSize(min(16<<20, uint64(c.reserve)/64))
	o.db.SetStatsDumpPeriodSec(0) // no statistics dumps, whose size grows with the number of families
	o.db.SetStatsPersistPeriodSec(0)
}

func (o *options) destroy() {
	o.read.Destroy()
	o.cached.Destroy()
	o.write.Destroy()
	o.sync.Destroy()
	o.db.Destroy()
	o.tables.Destroy()
	o.cache.Destroy()
}
