package rocks

import "time"

// Limits of the ballast file, which holds disk space for emergencies (ballast.go).
const (
	// The ballast file holds disk space for emergencies. A store creates it once the table files total
	// ballastFromBytes. Its size is that total divided by tablesPerBallastByte, subject to a minimum and a maximum.
	ballastFromBytes, tablesPerBallastByte = 32 << 20, 4
	// minBallastBytes is the smallest size of the ballast file. This much space is enough to open a small store and to
	// run one compaction (see Config.pieceBytes).
	minBallastBytes = 96 << 20
	// ballastWriteBytes is how much is written each second to grow the ballast file. It applies only if the file system
	// cannot preallocate. The rate is low enough not to delay syncs.
	ballastWriteBytes = 4 << 20
	// The ballast file holds disk space for emergencies. Once a second, the engine checks whether the disk is nearly
	// full. After ballastReleaseChecks such results in a row, it frees the file's space.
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
	// maxSkipped is how many tombstones and old versions RocksDB passes before an iterator reports its progress. Each
	// report costs a seek. It must be over 20, which is the most entries of one key that RocksDB visits.
	maxSkipped = 64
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
	// These constants limit how many idle iterators are kept for reuse, per column family and in total. Each iterator
	// takes about 5 KiB, and keeps some blocks from leaving the block cache.
	maxKeptOfFamily = 8
	maxKept         = 1024
	// An iterator that has read more than maxKeptReadBytes is not reused, because its read-ahead buffers have grown.
	maxKeptReadBytes = 32 << 10
	// checkCacheEvery says how often the engine measures the unevictable part of RocksDB's block cache: once per this
	// many scans. Measuring is expensive, because it takes each of the cache's locks. While the unevictable part is
	// too large, every scan measures it.
	checkCacheEvery = 64
)

// Limits for estimating the number of keys (keycount.go).
const (
	// The number of keys is estimated from a sample of between minSample and maxSample keys. The standard error of
	// the estimate is 1/sqrt(sample size), which is 1.6 % to 3.1 %.
	maxSample, minSample = 4096, 1024
)

// Limits for estimating the size of a space (size.go, size_measure.go).
const (
	// The size is estimated from between minSizeSample and maxSizeSample records, with a standard error of 3 % to 5.6 %.
	maxSizeSample, minSizeSample = 1024, 320
	// maxSizeShift suffices for a space of 16 TiB. Without it, keys that were chosen for their low hashes would be thinned for ever.
	maxSizeShift = 34
	// maxSampledKeyBytes bounds the sample's memory. Of keys with a longer common prefix, the first is measured for all.
	maxSampledKeyBytes = 128
	// measuresPerSecond is how many blocks a store reads at most to learn how well its records are compressed.
	measuresPerSecond = 256
	measureBurst      = 100 * time.Millisecond
	// recentRatios is about how many of those measurements stand in for the records that still await theirs.
	recentRatios = 64
	// A block ends early after maxMeasureSteps times maxSkipped dead values.
	maxMeasureSteps = 64
	// Of a large value, only excerptParts parts are compressed. LZ4 looks back no further than one part.
	excerptParts, excerptPartBytes = 4, 64 << 10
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
	// The engine checks the total size of the memtables each time memtableCheckBytes have been written. Checking at
	// every write would be too slow, because a check queries every column family.
	//
	// A small memory limit needs more frequent checks. So the bytes between two checks are capped at
	// Config.DBWriteBufferBytes/checksPerBudget.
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
	// The engine requests no flush of a space's column family that has crowdedLevel0 or more files in level 0. Each
	// flush adds a file, and at 20 files RocksDB slows writes down.
	crowdedLevel0 = 16
	// laggingMemtables is one less than the full memtables of a family at which RocksDB slows all writes down.
	laggingMemtables = 2
)

// Limits for removing range deletions at startup (rangedeletions.go).
const (
	// purgeAttempts limits how often a column family is compacted to remove its range deletions. An attempt can miss
	// a file if RocksDB moves the file down one level during the attempt. There are seven levels, so a file cannot
	// escape seven times.
	purgeAttempts = 7
)

// Intervals for the compactions that free space on a nearly full disk (reclaim.go).
const (
	// roomCheckEvery is how often the free disk space is checked during a manual compaction. The compaction must be
	// cancelled before it fills the disk, and it writes only a few MiB in this interval.
	roomCheckEvery = 10 * time.Millisecond
	// On a nearly full disk, the engine repeatedly compacts its column families, and rests after each pass.
	// maxReclaimRest is the longest rest, so that new deletions free disk space soon.
	maxReclaimRest = 10 * time.Second
)

// Limits for reusing the column families of dropped spaces (recycle.go).
const (
	// These are the two intervals of gcLoop, which cleans up the column families of dropped spaces.
	//
	// Once per recycleEvery, the loop empties one family for reuse. Emptying does not block writes.
	//
	// Once per blockEvery, it either creates families for future spaces, or removes a family that it has not emptied.
	// This interval is long because both actions block all writes. A family is removed sooner if it is corrupt, or if
	// too many await cleanup.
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
	// The engine estimates the disk space for pending compactions only when free space is below a threshold. The
	// threshold is measureBelowReserves * Config.reserve * the number of concurrent compactions.
	//
	// With more free space, every compaction fits. The largest compactions are those of level 0, and RocksDB limits
	// the size of that level.
	measureBelowReserves = 16
)

// Constants for sizing the write-ahead log, memtables and levels (shape.go).
const (
	// These constants are the smallest default sizes of the write-ahead log and of one memtable. A store with more
	// memory and disk gets larger defaults. Each of these sizes fits into the disk space that every store keeps free.
	smallWALBytes, smallMemtableBytes = 64 << 20, 32 << 20
	// usualFamilies is the number of column families that a store is assumed to have. The default memtable size is
	// 2*Config.DBWriteBufferBytes/usualFamilies. The factor 2 is there because memtables are half full on average.
	// Larger memtables would help a store with fewer families, but would slow scans down.
	usualFamilies = 16
	// level0Files is the number of files in RocksDB's level 0 that triggers a compaction. More files slow reads down:
	// a scan must seek in each file, and a point read must check each file's Bloom filter.
	level0Files = 8
	// capacityPerWALByte limits the write-ahead log to 1/64 of the disk. The aim is to keep RocksDB's level 0 within
	// 1/8 of the disk. Level 0 can grow to 8 (level0Files) times the size of the log.
	capacityPerWALByte = 8 * level0Files
	// These ratios make a compaction fit into the reserve. A table file takes 1/tablesPerReserve of the reserve, which
	// is 4 to 32 MiB. One compaction should read at most tablesPerPiece files, or a quarter of the reserve. This leaves
	// a margin, because RocksDB may read twice as much.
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
	// longRun is how many tombstones make a key range worth compacting. A range qualifies if a scan must skip this
	// many tombstones to read windowKeys live keys. The skipping takes about a millisecond.
	//
	// RocksDB compacts only after many writes, so a background loop finds and compacts such ranges. It looks for them
	// around a sample of the deleted keys.
	longRun = 1000
	// One in every suspectEvery deleted keys is remembered as a "suspect": a place where the engine later looks for
	// tombstones to compact. The chance that this sampling misses a stretch of longRun tombstones is 1 in 2,500.
	suspectEvery = 128
	maxSuspects  = 256

	// These constants say how long the loop that compacts tombstones may work without a pause. busyBurst applies
	// while clients are still deleting keys. It is short, because a compacted range soon fills with new tombstones.
	// quietBurst applies once the deletions have ended.
	busyBurst, quietBurst = 50 * time.Millisecond, 10 * time.Second
)

// Limits of the empty ranges that iterators jump over (emptyranges.go).
const (
	// maxEmptyRanges is the most ranges that a column family remembers.
	maxEmptyRanges = 64
	// emptyRangesBurst is how long the search for ranges may work without a pause. It suffices for a million tombstones.
	emptyRangesBurst = 2 * time.Second
	// A candidate is given up if each of maxCommitPolls looks finds a commit to its family in progress.
	maxCommitPolls, commitPollInterval = 100, 100 * time.Microsecond
)

// Limits for returning the space of dead values (deadbytes.go, deadbytes_weigh.go).
const (
	// minDeadBytes is the smallest gain that is worth a compaction, which also rewrites level 0.
	minDeadBytes = 8 << 20
	// A compaction may copy rewrittenPerFreed live bytes for each that it frees, and must free recordRewriteBytes more for
	// each record. The margin also keeps errors of the estimate from making live values look dead.
	rewrittenPerFreed, recordRewriteBytes = 4, 64
	// A probe reads between minWeighedBytes and maxWeighedBytes in each direction.
	minWeighedBytes, maxWeighedBytes = 256 << 10, 128 << 20
	// minWeighedRatio is the best compression that a probe credits to live records. It bounds how many it must unpack.
	minWeighedRatio = 1.0 / 16
	// maxProbeKeyBytes bounds the search for a key. Among keys with a longer common prefix, a probe begins at the first.
	maxProbeKeyBytes = 512
	// recentProbes is the number of probes over which the growth of a space is summed up.
	recentProbes = 60
	// A store without writes stops probing after maxMisses. It has then found 19 of 20 ranges that hold 1 % of its bytes.
	maxMisses = 300
)

// Limits of the background loops (upkeep.go).
const (
	// budgetShare throttles the background loops that count keys and compact tombstones. Each may work for only
	// 1/budgetShare of the time. Waiting for the disk counts as work.
	budgetShare = 20
)

// Limits for reading and retaining the journal (journal.go, journal_archive.go).
const (
	// Each write-ahead log is divided into sections (spans) of journalSpanBytes. An index in memory says which span
	// holds a journal record, so a lookup scans only that span. The index takes 32 bytes per span and shard: at most
	// 16 MiB for 256 shards and 1 GiB of logs.
	journalSpanBytes = 512 << 10
	journalIndexLife = 30 * time.Second
	// maxJournalScratchBytes is the size of the largest journal record whose buffer is reused for the next record.
	maxJournalScratchBytes = 2 << 20
	// archiveAge is how long a write-ahead log is kept after RocksDB has finished with it. If another store loses
	// unsynced writes, the log's journal records can restore them. Linux leaves a write unsynced for up to 30 s, so
	// archiveAge must be longer than that.
	//
	// tightArchiveAge applies instead when disk space is short. It must exceed 2 s, because a leader refuses
	// writes once its followers' syncs lag by that much (R52).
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
