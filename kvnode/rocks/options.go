package rocks

import (
	"math"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/kvnode/rocks/memtable"
)

// options are the RocksDB objects that the database reads as long as it lives.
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

// newDBOptions returns the base options of the database. It turns preallocation off on a small disk. With
// preallocation, each write-ahead log file takes the size of a full memtable, and a flush of several families would
// use up the disk reserve.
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
// and so survives a process crash. After a machine crash, trimLogs and RocksDB recover a prefix of the commits.
func (o *options) durability(c Config) {
	o.db.SetCreateIfMissing(true)
	o.db.SetCreateIfMissingColumnFamilies(true)
	o.db.SetManualWALFlush(false)
	o.db.SetWALRecoveryMode(grocksdb.PointInTimeRecovery)
	o.db.SetMaxTotalWalSize(c.MaxTotalWALBytes)
	o.db.SetWALTtlSeconds(math.MaxInt64) // RocksDB only moves old logs to the archive; archive.prune deletes them
	o.db.SetDbWriteBufferSize(c.DBWriteBufferBytes)
}

func (o *options) families(c Config) {
	o.db.SetWriteBufferSize(c.FamilyWriteBufferBytes)
	o.db.SetMaxWriteBufferNumber(4) // with only two memtables, writes would stop during a flush
	// The memtable of each column family that is written to holds at least one arena block. With the default of 1
	// MiB, a few dozen nearly empty memtables would use up the memtable budget. With this size, 256 families take an
	// eighth of the smallest memtable budget.
	o.db.SetArenaBlockSize(16 << 10)
	o.db.SetCompression(grocksdb.LZ4Compression)
	o.db.SetLevelCompactionDynamicLevelBytes(true)
	o.db.SetTargetFileSizeBase(c.tableBytes)
	o.db.SetMaxCompactionBytes(c.pieceBytes())
	o.db.SetMaxBytesForLevelBase(c.baseLevelBytes())
	o.db.SetLevel0FileNumCompactionTrigger(level0Files)

	o.tables.SetBlockCache(o.cache)
	// Index and filters count against the cache, or their memory would be unbounded.
	o.tables.SetCacheIndexAndFilterBlocks(true)
	o.tables.SetCacheIndexAndFilterBlocksWithHighPriority(true)
	o.tables.SetPinL0FilterAndIndexBlocksInCache(true)
	o.tables.SetFilterPolicy(grocksdb.NewBloomFilterFull(10))
	o.tables.SetFormatVersion(5)
	o.tables.SetChecksum(checksumXXH3) // Debian's RocksDB computes CRC32C without hardware support
	// Partition the indexes and filters. Unpartitioned ones would save 2 to 6 us per get while they fit the cache.
	// But once they outgrow the cache, each get would read hundreds of KiB.
	o.tables.SetIndexType(grocksdb.KTwoLevelIndexSearchIndexType)
	o.tables.SetPartitionFilters(true)
	o.db.SetBlockBasedTableFactory(o.tables)
}

// checksumXXH3 is rocksdb::ChecksumType::kXXH3, for which there is no name in C.
const checksumXXH3 = 4

func (o *options) upkeep(c Config) {
	o.db.SetDisableAutoCompactions(c.NoCompactions) // This also turns off the write stalls that wait for compactions.
	o.db.SetMaxOpenFiles(c.MaxOpenFiles)
	o.db.SetMaxBackgroundJobs(c.BackgroundJobs)
	o.db.SetBytesPerSync(1 << 20)         // avoids a burst of dirty pages after a compaction
	o.db.SetSkipStatsUpdateOnDBOpen(true) // a start reads no table it does not need
	o.db.SetMaxManifestFileSize(64 << 20) // creating and dropping families grows the MANIFEST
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
