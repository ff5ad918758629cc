package rocks

import "time"

// For ballast.go.
const (
	// A store has a ballast file once its table files reach ballastFromBytes.
	ballastFromBytes, tablesPerBallastByte = 32 << 20, 4
	// minBallastBytes suffice to open a small store and to compact one piece.
	minBallastBytes = 96 << 20
	// ballastWriteBytes are added each second if the ballast must be written, which is too little to delay syncs.
	ballastWriteBytes = 4 << 20
	// ballastReleaseChecks is how many checks in a row, a second apart, must find the reserve breached before the
	// ballast is released.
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
	// usualBytes is room for most keys and values.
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
	// checkCacheEvery spreads the cost of a check, which locks each shard of the cache.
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
	// memtableCheckBytes are written between two checks, each of which asks every family. A
	// small budget is checked checksPerBudget times while it fills, or it would be overshot.
	memtableCheckBytes, checksPerBudget = 1 << 20, 32
	// entryOverheadBytes is about what a memtable and its index need beside key and value.
	entryOverheadBytes = 48
	// maxFlushWait lets a write proceed, and report the error, if the flush has failed.
	maxFlushWait = time.Second
	// flushPollInterval is needed because RocksDB's C API does not signal the end of a flush.
	flushPollInterval = 2 * time.Millisecond
	// crowdedLevel0 is a few files short of the 20 at which RocksDB slows writes down.
	crowdedLevel0 = 16
)

// For rangedeletions.go.
const (
	// purgeAttempts is the number of levels. An automatic compaction can move a file
	// down unchanged, out of the reach of a manual one that has begun.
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
	// Creating or removing a family blocks all writes, longer with more families, so CreateSpace
	// and DropSpace avoid both. The family of a dropped space waits in pendingDrop until gcLoop
	// empties it and makes it a spare. This happens even with enough spares, to free the disk
	// space. Families that are too large, too many or damaged are removed instead, rarely enough
	// to delay few writes.
	// recycleEvery is how often the loop empties a family, and blockEvery how often
	// it makes spares or removes a family.
	recycleEvery = time.Second
	blockEvery   = time.Minute
	// maxPendingDrops bounds pendingDrop. Beyond it, DropSpace removes a family at once.
	maxPendingDrops = 64
)

// For room.go.
const (
	// manifestRoomBytes hold the MANIFEST and OPTIONS of 256 families.
	manifestRoomBytes = 16 << 20
	// Compactions are measured only while the disk has less than this multiple of the reserve free for each of
	// them. With more, RocksDB stops writes before a level 0 outgrows the space.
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
	// capacityPerWALByte keeps level 0 of all families within an eighth of the disk.
	capacityPerWALByte = 8 * level0Files
	// A table file takes 4 to 32 MiB, and the input of a compaction about a quarter of the reserve.
	// RocksDB can exceed that bound by as much again.
	tablesPerReserve, tablesPerPiece = 32, 8
)

// For stall.go.
const (
	// stallCheckEvery bounds how long writes stay stopped while RocksDB is idle.
	stallCheckEvery = 5 * time.Second
)

// For tombstones.go.
const (
	// A deleted key leaves a tombstone that each scan steps over until a compaction
	// removes it, and RocksDB compacts only when enough is written. So commits note
	// some of the keys that they delete, and a loop looks around each of these
	// suspects and compacts the runs of tombstones that it finds. Deletions that are
	// scattered among live keys cause no compaction.
	//
	// No scan reads the nodes of collections, but deleted ones keep their disk space for
	// as long. Their runs are compacted only after a pause in the sampled deletions,
	// because a busy queue writes enough for RocksDB's own compactions.
	// longRun is how many tombstones in one window are worth a compaction. They
	// cost a scan about a millisecond.
	longRun = 1000
	// One of suspectEvery deleted keys is noted, which misses 1 in 2,500 of the
	// shortest runs.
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
	// archiveAge exceeds the 30 s after which Linux writes back what a member has not synced. On a tight
	// disk it still exceeds the 2 s by which a majority may lag (R52).
	archiveAge, tightArchiveAge = time.Minute, 3 * time.Second
	// inheritedAge is how long the logs from before the start are kept. It allows for a member whose machine starts
	// later than the others.
	inheritedAge, tightInheritedAge = 10 * time.Minute, 15 * time.Second
)

// For walsize.go.
const (
	// walCheckEvery is short enough for the log not to outgrow the smallest reserve meanwhile.
	walCheckEvery = 250 * time.Millisecond
	// freePerWALByte leaves nearly all of the reserve to compactions.
	freePerWALByte = 16
	// maxClosingFlushWait bounds a shutdown. The next start replays what was not flushed.
	maxClosingFlushWait = 10 * time.Second
)

// For manifest.go.
const (
	// recordManifestEvery is how long the loss of a flush's record can go unnoticed.
	recordManifestEvery = 250 * time.Millisecond
)
