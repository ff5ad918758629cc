package rocks

import "time"

// For ballast.go.
const (
	// A store has a ballast file once its table files reach ballastFromBytes.
	ballastFromBytes, tablesPerBallastByte = 32 << 20, 4
	// minBallastBytes is the smallest size of the ballast file, which reserves disk space for emergencies. This much
	// space is enough to open a small store and to run one compaction of Config.pieceBytes.
	minBallastBytes = 96 << 20
	// ballastWriteBytes is how much the ballast file grows each second on a file system that cannot preallocate. It
	// is too little to delay syncs.
	ballastWriteBytes = 4 << 20
	// ballastReleaseChecks is how many consecutive checks, a second apart, must find less free space than
	// Reserve.Breached before the ballast file is released.
	ballastReleaseChecks = 5
)

// For batch.go.
const (
	// maxReusedBytes is the size of the largest batch whose memory is reused. Clearing a RocksDB batch frees no
	// memory.
	maxReusedBytes = 8 << 20
)

// For getmany.go.
const (
	// usualBytes is a buffer size that fits most keys and values.
	usualBytes = 256
	// largeBytes is the size from which a value is too large for the read cache.
	largeBytes = 64 << 10
)

// For iterator.go.
const (
	// exportReadahead is what one read of an export fetches.
	exportReadahead = 2 << 20
)

// For iterator_counting.go.
const (
	// windowKeys is how many live keys a countingIterator reads before it checks how many tombstones it has skipped.
	windowKeys = 32
	// deletesSkipped is rocksdb_internal_delete_skipped_count, which grocksdb does not name.
	deletesSkipped = 11
)

// For iterator_kept.go.
const (
	keepFor = time.Second
	// These bound the idle iterators that are kept for reuse, per column family and in total. An iterator takes about
	// 5 KiB in addition to the blocks that it pins.
	maxKeptOfFamily = 8
	maxKept         = 1024
	// An iterator that has read more than maxKeptReadBytes is not reused, because its read-ahead buffers have grown.
	maxKeptReadBytes = 32 << 10
	// checkCacheEvery is the number of iterator uses between two checks of the block cache's pinned memory. A check
	// is expensive, because it locks each shard of that cache.
	checkCacheEvery = 64
)

// For keycount.go.
const (
	// These bound the size of the sample from which keys are counted. The standard error of the count is
	// 1/sqrt(size), which is 1.6 % to 3.1 %.
	maxSample, minSample = 4096, 1024
)

// For keycount_scan.go.
const (
	// A step of a key scan ends after so many keys or so much time.
	keyScanStepKeys, keyScanStepTime = 4096, 10 * time.Millisecond
	// keyScanBurst is how long key scans may run before they are throttled. It is enough to count a store's first
	// million keys at once.
	keyScanBurst = time.Second
	// keyScanRetry is the pause after a read error.
	keyScanRetry = 10 * time.Minute
)

// For memtables.go.
const (
	// memtableCheckBytes is how much is written between two checks of the memtables' size. Each check queries every
	// column family. If the memtables' budget is small, the checks are more frequent, so that the budget is not
	// overshot: there are checksPerBudget checks while the budget fills.
	memtableCheckBytes, checksPerBudget = 1 << 20, 32
	// entryOverheadBytes is about what a memtable and its index need beside key and value.
	entryOverheadBytes = 48
	// maxFlushWait bounds how long a write waits for a flush. If the flush has failed, the write then proceeds and
	// reports the error.
	maxFlushWait = time.Second
	// flushPollInterval is needed because RocksDB's C API does not signal the end of a flush.
	flushPollInterval = 2 * time.Millisecond
	// crowdedLevel0 is the number of level 0 files from which the engine starts no flush of a column family. It is a
	// little below the 20 files at which RocksDB slows writes down.
	crowdedLevel0 = 16
)

// For rangedeletions.go.
const (
	// purgeAttempts bounds the manual compactions that remove range deletions. One compaction may not be enough,
	// because an automatic compaction can meanwhile move a file down a level unchanged. The limit therefore allows
	// one attempt for each level.
	purgeAttempts = 7
)

// For reclaim.go.
const (
	// roomCheckEvery is how often the free disk space is checked during a manual compaction. A compaction writes a
	// few MiB in that time.
	roomCheckEvery = 10 * time.Millisecond
	// maxReclaimRest bounds the reclaimer's pause between two passes, and so how long deleted data waits to be
	// compacted on a nearly full disk.
	maxReclaimRest = 10 * time.Second
)

// For recycle.go.
const (
	// Creating or removing a column family blocks all writes, and for longer the more families exist. CreateSpace and
	// DropSpace therefore avoid both. The family of a dropped space waits in Engine.pendingDrop until gcLoop empties
	// it and keeps it as a spare for a later space. This happens even with enough spares, to free the disk space.
	// Families that are too large, too many or damaged are removed instead, rarely enough to delay few writes.
	//
	// recycleEvery is how often gcLoop empties a family. blockEvery is how often gcLoop does work that blocks writes:
	// creating spares or removing a family.
	recycleEvery = time.Second
	blockEvery   = time.Minute
	// maxPendingDrops bounds the column families of dropped spaces that wait to be emptied. Beyond this number,
	// DropSpace removes a family at once.
	maxPendingDrops = 64
)

// For room.go.
const (
	// manifestRoomBytes is enough disk space for the MANIFEST and OPTIONS files of 256 column families.
	manifestRoomBytes = 16 << 20
	// The engine measures its pending compactions only while the free disk space per concurrent compaction is below
	// this multiple of the reserve. With more free space, RocksDB stops writes before level 0 can outgrow that space.
	measureBelowReserves = 16
)

// For shape.go.
const (
	// These are the sizes of the write-ahead log and of one memtable in the smallest store. Every store's reserve
	// of disk space covers them.
	smallWALBytes, smallMemtableBytes = 64 << 20, 32 << 20
	// usualFamilies is the number of column families whose memtables together can use the whole memtable budget.
	// Larger memtables would help a store with fewer families, but would slow scans down.
	usualFamilies = 16
	// level0Files is the number of files in level 0 that starts a compaction. Each file costs a scan one seek, and
	// a get one check of a filter.
	level0Files = 8
	// capacityPerWALByte is the minimum ratio of the disk's size to the write-ahead log's size. It keeps level 0 of
	// all families within an eighth of the disk.
	capacityPerWALByte = 8 * level0Files
	// These ratios make a table file 4 to 32 MiB, and the input of a compaction about a quarter of the disk reserve.
	// RocksDB can take up to twice that input.
	tablesPerReserve, tablesPerPiece = 32, 8
)

// For stall.go.
const (
	// stallCheckEvery bounds how long writes stay stopped while RocksDB is idle.
	stallCheckEvery = 5 * time.Second
)

// For tombstones.go.
const (
	// A deleted key leaves a tombstone that each scan steps over until a compaction removes it, and RocksDB compacts
	// only when enough is written. So commits record a sample of their deleted keys, called suspects. A background
	// loop scans around each suspect, and compacts the runs of tombstones that it finds. Deletions that are scattered
	// among live keys cause no compaction.
	//
	// No scan reads the nodes of collections, but deleted nodes also occupy disk space until a compaction. Their runs
	// are compacted only after a pause in the sampled deletions, because a busy queue writes enough for RocksDB's own
	// compactions.
	//
	// longRun is how many tombstones among windowKeys live keys are worth a compaction. They cost a scan about a
	// millisecond.
	longRun = 1000
	// One in suspectEvery deleted keys is sampled. The chance of missing a run of longRun tombstones is then 1 in
	// 2,500.
	suspectEvery = 128
	maxSuspects  = 256

	// These are how long the compaction of tombstones may run beyond its share of time, in a space where deletions go
	// on and in a space where they have ended. The second gets far more, because only then does a compaction help for
	// long.
	busyBurst, quietBurst = 50 * time.Millisecond, 10 * time.Second
)

// For upkeep.go.
const (
	// budgetShare limits a background loop to working a twentieth of the time, including its waits for the disk.
	budgetShare = 20
)

// For journal.go and journal_archive.go.
const (
	// journalSpanBytes is the part of a log that one read of the journal scans. The index takes 32 bytes
	// for each shard that has written to such a part: at most 16 MiB for 256 shards and 1 GiB of logs.
	journalSpanBytes = 512 << 10
	journalIndexLife = 30 * time.Second
	// maxJournalScratchBytes is the size of the largest journal record whose buffer is reused for the next record.
	maxJournalScratchBytes = 2 << 20
	// archiveAge is how long an archived write-ahead log is kept. It exceeds the 30 s after which Linux writes back a
	// replica's unsynced data. tightArchiveAge applies when disk space is short, and still exceeds the 2 s by which
	// the syncs of a majority may lag (R52).
	archiveAge, tightArchiveAge = time.Minute, 3 * time.Second
	// inheritedAge is how long the write-ahead logs from before this start are kept. It is long enough for a shard
	// member whose machine starts later than the others. tightInheritedAge applies when disk space is short.
	inheritedAge, tightInheritedAge = 10 * time.Minute, 15 * time.Second
)

// For walsize.go.
const (
	// walCheckEvery is how often the write-ahead log's size is compared with the free disk space. In this time the
	// log cannot outgrow even the smallest disk reserve.
	walCheckEvery = 250 * time.Millisecond
	// freePerWALByte is the minimum ratio of free disk space to the size of the write-ahead log. The engine keeps
	// this ratio as the disk fills, which leaves nearly all of the disk reserve to compactions.
	freePerWALByte = 16
	// maxClosingFlushWait bounds how long Close waits for flushes. The next start replays what was not flushed.
	maxClosingFlushWait = 10 * time.Second
)

// For manifest.go.
const (
	// recordManifestEvery is how often the MANIFEST's length and checksum are saved. The loss of MANIFEST records
	// that are newer than the last save cannot be detected.
	recordManifestEvery = 250 * time.Millisecond
)
