package rocks

import "time"

// Limits of the ballast file, which holds disk space for emergencies (ballast.go).
const (
	// The ballast file holds disk space for emergencies. A store creates it once the table files total
	// ballastFromBytes. Its size is that total divided by tablesPerBallastByte, subject to a minimum and a maximum.
	ballastFromBytes, tablesPerBallastByte = 32 << 20, 4
	// minBallastBytes is the smallest size of the ballast file, which holds disk space for emergencies. This much
	// space is enough to open a small store and to run one compaction (see Config.pieceBytes).
	minBallastBytes = 96 << 20
	// ballastWriteBytes is how much is written each second to grow the ballast file, which holds disk space for
	// emergencies. It applies only if the file system cannot preallocate. The rate is low enough not to delay syncs.
	ballastWriteBytes = 4 << 20
	// ballastReleaseChecks says when the engine frees the emergency disk space that the ballast file holds. It does
	// so after this many consecutive checks, a second apart, have found the disk nearly full (Reserve.Breached).
	ballastReleaseChecks = 5
)

// Limits of write batches (batch.go).
const (
	// maxReusedBytes is the size of the largest write batch that is cleared for reuse. A larger batch is destroyed,
	// because clearing it would not free its memory.
	maxReusedBytes = 8 << 20
)

// Sizes for reads of single keys (getmany.go).
const (
	// usualBytes is a buffer size that fits most keys and values.
	usualBytes = 256
	// largeBytes limits the values in the read cache. A value of this size or more is not cached.
	largeBytes = 64 << 10
)

// Sizes for iterators (iterator.go).
const (
	// exportReadahead is how many bytes RocksDB reads ahead when Export iterates over a whole space.
	exportReadahead = 2 << 20
)

// Constants of the iterator that counts tombstones (iterator_counting.go).
const (
	// To find key ranges with many tombstones, a countingIterator reads live keys in groups (windows). It counts the
	// tombstones that it skips in each window. windowKeys is the number of live keys in a window.
	windowKeys = 32
	// deletesSkipped is the ID of RocksDB's counter of skipped tombstones, rocksdb_internal_delete_skipped_count.
	// grocksdb has no constant for it.
	deletesSkipped = 11
)

// Limits of the pools of reusable iterators (iterator_kept.go).
const (
	keepFor = time.Second
	// These bound the idle iterators that are kept for reuse, per column family and in total. An iterator takes about
	// 5 KiB in addition to the blocks that it pins.
	maxKeptOfFamily = 8
	maxKept         = 1024
	// An iterator that has read more than maxKeptReadBytes is not reused, because its read-ahead buffers have grown.
	maxKeptReadBytes = 32 << 10
	// Open iterators keep blocks from being evicted from RocksDB's block cache. The engine measures the memory of
	// such blocks once in every checkCacheEvery uses of an iterator. Measuring is expensive, because it takes each of
	// the cache's locks.
	checkCacheEvery = 64
)

// Limits for estimating the number of keys (keycount.go).
const (
	// The number of keys is estimated from a sample of between minSample and maxSample keys. The standard error of
	// the estimate is 1/sqrt(sample size), which is 1.6 % to 3.1 %.
	maxSample, minSample = 4096, 1024
)

// Limits of the background scans that count keys (keycount_scan.go).
const (
	// A scan that counts keys works in steps. A step ends after keyScanStepKeys keys or after keyScanStepTime.
	keyScanStepKeys, keyScanStepTime = 4096, 10 * time.Millisecond
	// keyScanBurst is how long the background scans that count keys may run before they are throttled. It is enough
	// to count about a million keys without a pause.
	keyScanBurst = time.Second
	// keyScanRetry is how long a scan that counts keys pauses after a read error.
	keyScanRetry = 10 * time.Minute
)

// Constants for limiting the memory of memtables (memtables.go).
const (
	// These constants say how often the engine checks the total size of the memtables. A check queries every column
	// family, which is too expensive for every write. So it runs once per memtableCheckBytes written. If the memory
	// limit Config.DBWriteBufferBytes is small, that interval could overshoot it. The interval is therefore at most
	// 1/checksPerBudget of the limit.
	memtableCheckBytes, checksPerBudget = 1 << 20, 32
	// entryOverheadBytes estimates the memory that a memtable and its index use per entry, in addition to the key and
	// the value.
	entryOverheadBytes = 48
	// maxFlushWait bounds how long a write waits for a flush to free memory. The write then goes on to RocksDB, which
	// returns an error if the flush has failed.
	maxFlushWait = time.Second
	// flushPollInterval is how often the engine checks whether a flush has ended. RocksDB's C API offers no
	// notification.
	flushPollInterval = 2 * time.Millisecond
	// crowdedLevel0 is the number of level-0 files at which the engine stops starting flushes of a column family.
	// Each flush adds a file, and at 20 files RocksDB slows writes down.
	crowdedLevel0 = 16
)

// Limits for removing range deletions at startup (rangedeletions.go).
const (
	// purgeAttempts is how many times a column family is compacted, at most, to remove its range deletions. An
	// attempt can miss a file that RocksDB moves to the next level at the same time. That can happen once per level,
	// so the limit is the number of levels.
	purgeAttempts = 7
)

// Intervals for the compactions that free space on a nearly full disk (reclaim.go).
const (
	// roomCheckEvery is how often the free disk space is checked during a manual compaction. The interval is so short
	// that a compaction writes only a few MiB between two checks.
	roomCheckEvery = 10 * time.Millisecond
	// maxReclaimRest is the longest pause between two passes of the compactions that free space on a nearly full
	// disk. The limit ensures that the space of newly deleted data is freed soon.
	maxReclaimRest = 10 * time.Second
)

// Limits for reusing the column families of dropped spaces (recycle.go).
const (
	// When a space is dropped, gcLoop either empties its column family for reuse, or removes the family. It prefers
	// emptying, because creating or removing a family blocks all writes. The more families there are, the longer
	// writes are blocked.
	//
	// recycleEvery is how often gcLoop empties a family. blockEvery is how often it does work that blocks writes. It
	// then creates families for future spaces, or removes a family that is still waiting, such as one too large to
	// empty. A family is removed sooner if it is damaged, or if too many are waiting in Engine.pendingDrop.
	recycleEvery = time.Second
	blockEvery   = time.Minute
	// When a space is dropped, its column family waits to be emptied for reuse. If more than maxPendingDrops families
	// are waiting, DropSpace removes one at once.
	maxPendingDrops = 64
)

// Constants for the checks of free disk space (room.go).
const (
	// manifestRoomBytes is enough disk space for the MANIFEST and OPTIONS files of 256 column families.
	manifestRoomBytes = 16 << 20
	// The engine estimates the disk space for pending compactions only when free space is getting short.
	// measureBelowReserves sets the threshold, as a multiple of Config.reserve (the space that a store keeps free).
	// It applies per compaction: with 3 concurrent compactions, the threshold is 3*16 reserves.
	//
	// Above the threshold every compaction fits, because RocksDB limits the size of level 0 by stopping writes.
	measureBelowReserves = 16
)

// Constants for sizing the write-ahead log, memtables and levels (shape.go).
const (
	// The default sizes of the write-ahead log and of one memtable depend on the store's memory and disk. These
	// constants are their lower bounds. Both fit into the disk space that every store keeps free.
	smallWALBytes, smallMemtableBytes = 64 << 20, 32 << 20
	// usualFamilies is the number of column families that the default memtable size is designed for. Memtables are
	// half full on average, so that size is 2*Config.DBWriteBufferBytes/usualFamilies. Larger memtables would help a
	// store with fewer families, but would slow scans down.
	usualFamilies = 16
	// level0Files is the number of files in RocksDB's level 0 that triggers a compaction. More files slow reads down:
	// a scan must seek in each file, and a point read must check each file's Bloom filter.
	level0Files = 8
	// capacityPerWALByte limits the write-ahead log to 1/capacityPerWALByte of the disk. The level-0 files of all
	// column families can grow to level0Files times the size of the log. This limit therefore keeps those files
	// within an eighth of the disk.
	capacityPerWALByte = 8 * level0Files
	// These ratios make a compaction fit into the reserve, the disk space that a store keeps free. The size of a
	// table file is the reserve divided by tablesPerReserve, which gives 4 to 32 MiB. One compaction (a piece) is
	// limited to tablesPerPiece input files, about a quarter of the reserve. RocksDB may read up to twice that limit.
	tablesPerReserve, tablesPerPiece = 32, 8
)

// Intervals for detecting write stalls (stall.go).
const (
	// stallCheckEvery is how often the engine checks whether RocksDB is stuck, with writes stopped but no flush or
	// compaction running. The engine then triggers compactions, so RocksDB stays stuck for at most this long.
	stallCheckEvery = 5 * time.Second
)

// Limits for compacting tombstones (tombstones.go).
const (
	// A deleted key leaves a tombstone, which slows scans down until a compaction removes it. RocksDB compacts only
	// after many writes, so the engine starts compactions itself. Each commit records a sample of its deleted keys. A
	// background loop looks for a long stretch of tombstones (a run) around each sampled key, and compacts the run.
	// Scattered deletions cause no compaction.
	//
	// Collections, such as Redis lists, store their parts under separate keys. No scan reads those keys, but the loop
	// compacts their tombstones too, to free disk space. It first waits until the deletions pause, because a busy
	// collection writes enough to trigger RocksDB's own compactions.
	//
	// A range is compacted if a scan must skip longRun tombstones to read windowKeys live keys. Skipping that many
	// takes about a millisecond.
	longRun = 1000
	// One in every suspectEvery deleted keys is remembered as a "suspect": a place where the engine later looks for
	// tombstones to compact. The chance that this sampling misses a stretch of longRun tombstones is 1 in 2,500.
	suspectEvery = 128
	maxSuspects  = 256

	// These constants say how long the loop that compacts tombstones may work without a pause. busyBurst applies to a
	// space in which keys are still being deleted. It is short, because new tombstones soon undo the benefit.
	// quietBurst applies once the deletions have ended.
	busyBurst, quietBurst = 50 * time.Millisecond, 10 * time.Second
)

// Limits of the background loops (upkeep.go).
const (
	// budgetShare throttles the background loops that count keys and compact tombstones. Each may work for only
	// 1/budgetShare of the time. Waiting for the disk counts as work.
	budgetShare = 20
)

// Limits for reading and retaining the journal (journal.go, journal_archive.go).
const (
	// journalSpanBytes is the size of the sections (spans) in which a write-ahead log is indexed. To find a journal
	// record, the engine looks up its span in memory, and scans that span. The index takes 32 bytes per span and
	// shard: at most 16 MiB for 256 shards and 1 GiB of logs.
	journalSpanBytes = 512 << 10
	journalIndexLife = 30 * time.Second
	// maxJournalScratchBytes is the size of the largest journal record whose buffer is reused for the next record.
	maxJournalScratchBytes = 2 << 20
	// archiveAge is how long a write-ahead log is kept after RocksDB has finished with it. If other replicas lose
	// unsynced writes, a recovery restores them from the journal records in this log. So the log must be kept for as
	// long as a write can stay unsynced elsewhere, which on Linux is 30 s.
	//
	// tightArchiveAge applies instead when disk space is short. It is still longer than the 2 s within which a
	// majority syncs an acknowledged write (R52).
	archiveAge, tightArchiveAge = time.Minute, 3 * time.Second
	// inheritedAge is how long the write-ahead logs from before the last restart are kept. After an outage, a replica
	// on a machine that starts late may need their journal records to catch up. tightInheritedAge applies instead
	// when disk space is short.
	inheritedAge, tightInheritedAge = 10 * time.Minute, 15 * time.Second
)

// Constants for limiting the size of the write-ahead log (walsize.go).
const (
	// walCheckEvery is how often the write-ahead log's size is compared with the free disk space. The interval is so
	// short that the log cannot use up the store's reserve of disk space between two checks.
	walCheckEvery = 250 * time.Millisecond
	// freePerWALByte limits the write-ahead log to 1/freePerWALByte of the free disk space. The log thus shrinks as
	// the disk fills, and leaves nearly all of the remaining space to compactions.
	freePerWALByte = 16
	// maxClosingFlushWait bounds how long Close waits for flushes. The next start replays what was not flushed.
	maxClosingFlushWait = 10 * time.Second
)

// Intervals for checksumming RocksDB's MANIFEST (manifest.go).
const (
	// recordManifestEvery is how often the engine saves the length and checksum of RocksDB's MANIFEST file. The next
	// start uses them to detect corruption. What RocksDB has appended since the last save is not protected.
	recordManifestEvery = 250 * time.Millisecond
)
