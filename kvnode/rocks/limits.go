package rocks

import "time"

// For ballast.go.
const (
	// A store has a ballast file once its table files reach ballastFromBytes.
	ballastFromBytes, tablesPerBallastByte = 32 << 20, 4
	// minBallastBytes is the smallest ballast file. Freeing it is enough to open a small store and to run one
	// compaction of Config.pieceBytes.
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
	// windowKeys is how many live keys a countingIterator reads between two looks at the tombstones.
	windowKeys = 32
	// deletesSkipped is rocksdb_internal_delete_skipped_count, which grocksdb does not name.
	deletesSkipped = 11
)

// For iterator_kept.go.
const (
	keepFor = time.Second
	// An iterator takes about 5 KiB beside its blocks.
	maxKeptOfFamily = 8
	maxKept         = 1024
	// An iterator that has read more than maxKeptReadBytes is not kept, because its read-ahead buffers have grown.
	maxKeptReadBytes = 32 << 10
	// checkCacheEvery is the number of iterator uses between two checks of the block cache's pinned memory. A check
	// is expensive, because it locks each shard of that cache.
	checkCacheEvery = 64
)

// For keycount.go.
const (
	// The standard error of a count is 1/sqrt(sample): 1.6 % to 3.1 %.
	maxSample, minSample = 4096, 1024
)

// For keycount_scan.go.
const (
	// A step of a key scan ends after so many keys or so much time.
	keyScanStepKeys, keyScanStepTime = 4096, 10 * time.Millisecond
	// keyScanBurst lets a store count its first million keys at once.
	keyScanBurst = time.Second
	// keyScanRetry is the pause after a read error.
	keyScanRetry = 10 * time.Minute
)

// For memtables.go.
const (
	// memtableCheckBytes is how much is written between two checks of the memtables' size, each of which queries
	// every column family. A small budget is instead checked checksPerBudget times while it fills, so that it is not
	// overshot.
	memtableCheckBytes, checksPerBudget = 1 << 20, 32
	// entryOverheadBytes is about what a memtable and its index need beside key and value.
	entryOverheadBytes = 48
	// maxFlushWait bounds how long a write waits for a flush. If the flush has failed, the write then proceeds and
	// reports the error.
	maxFlushWait = time.Second
	// flushPollInterval is needed because RocksDB's C API does not signal the end of a flush.
	flushPollInterval = 2 * time.Millisecond
	// crowdedLevel0 is a few files short of the 20 at which RocksDB slows writes down.
	crowdedLevel0 = 16
)

// For rangedeletions.go.
const (
	// purgeAttempts bounds the manual compactions that remove range deletions. One may not be enough, because an
	// automatic compaction can meanwhile move a file down a level unchanged. So there is one attempt for each level.
	purgeAttempts = 7
)

// For reclaim.go.
const (
	// roomCheckEvery lets a compaction write a few MiB between two looks at the disk.
	roomCheckEvery = 10 * time.Millisecond
	// maxReclaimRest bounds how long deletions wait for an idle reclaimer.
	maxReclaimRest = 10 * time.Second
)

// For recycle.go.
const (
	// Creating or removing a column family blocks all writes, longer with more families, so CreateSpace and DropSpace
	// avoid both. The family of a dropped space waits in pendingDrop until gcLoop empties it and makes it a spare.
	// This happens even with enough spares, to free the disk space. Families that are too large, too many or damaged
	// are removed instead, rarely enough to delay few writes.
	//
	// recycleEvery is how often gcLoop empties a family. blockEvery is how often it does work that blocks writes:
	// creating spares or removing a family.
	recycleEvery = time.Second
	blockEvery   = time.Minute
	// maxPendingDrops bounds pendingDrop. Beyond it, DropSpace removes a family at once.
	maxPendingDrops = 64
)

// For room.go.
const (
	// manifestRoomBytes hold the MANIFEST and OPTIONS of 256 families.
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
	// Memtables are sized so that usualFamilies families can use the whole budget. Larger memtables would help a
	// store with fewer families, but slow scans down.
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

	// A compaction helps only briefly while deletions go on, but lastingly once they have ended. So most of the
	// time budget is reserved for spaces whose deletions have ended.
	busyBurst, quietBurst = 50 * time.Millisecond, 10 * time.Second
)

// For upkeep.go.
const (
	// budgetShare limits a loop to a twentieth of the time, waits for the disk included.
	budgetShare = 20
)

// For journal.go and journal_archive.go.
const (
	// journalSpanBytes is the part of a log that one read of the journal scans. The index takes 32 bytes
	// for each shard that has written to such a part: at most 16 MiB for 256 shards and 1 GiB of logs.
	journalSpanBytes = 512 << 10
	journalIndexLife = 30 * time.Second
	// maxJournalScratchBytes is the largest record whose memory serves the next one.
	maxJournalScratchBytes = 2 << 20
	// archiveAge is how long an archived write-ahead log is kept. It exceeds the 30 s after which Linux writes back a
	// replica's unsynced data. tightArchiveAge applies when disk space is short, and still exceeds the 2 s by which
	// the syncs of a majority may lag (R52).
	archiveAge, tightArchiveAge = time.Minute, 3 * time.Second
	// inheritedAge is how long the logs from before the start are kept. It allows for a member whose machine starts
	// later than the others.
	inheritedAge, tightInheritedAge = 10 * time.Minute, 15 * time.Second
)

// For walsize.go.
const (
	// walCheckEvery is short enough for the log not to outgrow the smallest reserve meanwhile.
	walCheckEvery = 250 * time.Millisecond
	// freePerWALByte is the ratio of free disk space to the size of the write-ahead log that a filling disk
	// maintains. It leaves nearly all of the reserve to compactions.
	freePerWALByte = 16
	// maxClosingFlushWait bounds a shutdown. The next start replays what was not flushed.
	maxClosingFlushWait = 10 * time.Second
)

// For manifest.go.
const (
	// recordManifestEvery is how often the MANIFEST's length and checksum are saved. The loss of MANIFEST records
	// that are newer than the last save cannot be detected.
	recordManifestEvery = 250 * time.Millisecond
)
