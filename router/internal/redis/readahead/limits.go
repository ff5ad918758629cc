package readahead

import "github.com/miruvor/miruvor/shard/collection"

// These limits apply to the cache (cache.go).
const (
	// MaxCachedValueBytes is the size of the largest value that may be cached. Callers of Cache.Store must enforce
	// this limit.
	MaxCachedValueBytes = 16 << 10
	// maxCachedNodeBytes limits how much of one collection is cached. It is enough for both ends of a list that
	// serves as a queue, or for a sorted set of a few thousand members.
	maxCachedNodeBytes = 256 << 10
	// entryOverhead is the memory that a cached record takes in addition to its key and data.
	entryOverhead = 320
	// nodeOverhead is the memory that one cached node takes in addition to its data.
	nodeOverhead = 128
)

// These limits decide when a read is speculative (speculate.go).
const (
	// scoreSlots is the size of the hash table that records how often speculative reads would have been right.
	scoreSlots = 1 << 14
	// AbsentAfterReads decides when the Cache starts to guess that uncached keys do not exist. First, this many reads
	// of similar uncached keys must find nothing. For example, job:17:lock and job:18:lock are similar. After a read
	// that does find its key, AbsentAfterReads + ReadsAfterMismatch empty reads are needed.
	AbsentAfterReads = 8
	// ReadsAfterMismatch is the length of a pause in speculative reads. The pause begins when a real read contradicts
	// the Cache, and applies to all similar keys. It ends once this many real reads in a row have agreed with the
	// Cache. As a result, at most 1 in 90 uses of a key is a wrong speculative read, however often other clients
	// write the key.
	ReadsAfterMismatch = 32
)

// These limits bound the work of guessing which keys a script will read besides those in KEYS (predict.go,
// predict_ids.go).
const (
	// maxMisses limits the misses that are recorded for one script call. A miss is a read that the script had to wait
	// for. The router uses the misses to guess what later calls will read.
	maxMisses = 16
	// maxIDSources limits how many ID sources are recorded for one script call. An ID source is a command such as
	// INCR or LPOP, whose result may become part of a key name. The router uses the sources to guess the keys of
	// later calls.
	maxIDSources = 4
	// maxSearchedArgs is how many of a script's KEYS, and how many of its ARGV, are searched for IDs such as the 17
	// in job:17:lock. The router uses these IDs to guess which keys later calls will read.
	maxSearchedArgs = 64
	// maxSearchedBytes is how many leading bytes of a key or argument are searched for IDs.
	maxSearchedBytes = 512
	// The router guesses what the next script call will read by replacing IDs in names. For example, job:17:lock
	// becomes job:18:lock. If a name contains more than maxIDsInText IDs, the router makes no guess from it.
	maxIDsInText = 4
)

// These limits apply to reading keys by range scans. A page is the result of one scan (pages.go, allowance.go).
const (
	// recordsPerMiss is how many small records a scan reads for about the CPU time of one lone read. With it, a job
	// reads its first pages after 32 misses, which the scripts of common libraries reach only in their loops.
	recordsPerMiss = 64
	// recordsPerRead is the cost of a read that is sent with many others, and of asking one more shard in a scan.
	recordsPerRead = 8
	// maxPageRecords and maxPageBytes bound the result of one range scan, so that a store reads it in about a
	// millisecond.
	maxPageRecords, maxPageBytes = 1024, 512 << 10
	// listedKeysPerPage is how many of the keys that a dry run has listed share one scan. The scan may so read four
	// records for each key, which costs less than a read of that key.
	listedKeysPerPage = maxPageRecords / 4
	// minListedKeysPerPage is the least number of listed keys that are worth a scan.
	minListedKeysPerPage = 32
	// pageOverhead is the memory that the result of one range scan takes in addition to its records.
	pageOverhead = 256
	// pageRecordOverhead is the memory that each record in a scan's result takes in addition to its data.
	pageRecordOverhead = 160
)

// These limits apply to the guesses of a dry run (guess.go).
const (
	// guessBytesPerSignature, times three, bounds the memory of the replies that a dry run remembers.
	guessBytesPerSignature = 128 << 10
	guessOverhead          = 64
)

// These limits apply to reading ahead in a collection over which a script loops (sweep.go).
const (
	// A script may loop over its arguments, and look each one up in the same collection. Each lookup that must wait
	// for a read is a miss. After argsAfterMisses misses in one collection, the router assumes such a loop. It then
	// prefetches the fields or members for the next arguments.
	argsAfterMisses = 4
	// argsPerMiss is how many fields or members one request prefetches, when a script seems to look up each of its
	// arguments in a collection.
	argsPerMiss = 128
	// roundTripBytes expresses the cost of a round trip in bytes. Reading this many bytes of a collection costs about
	// as much as one round trip over loopback.
	roundTripBytes = 12 << 10
	// sweepAfterMisses is the least number of misses in a collection before a job may sweep (prefetch) the whole
	// collection. A script reaches this number only if it loops over the collection.
	sweepAfterMisses = 16
	// segmentBytes is the intended size of a segment, the part of a collection that one read-ahead request covers.
	segmentBytes = 64 << 10
	// MaxSegmentBytes is the hard limit on the data that one request prefetches from a collection. A request aims for
	// segmentBytes, but the elements may be larger than estimated.
	MaxSegmentBytes = 16 * segmentBytes
	// maxSegmentElements limits how many elements of a collection one request prefetches with the op collection.Dump.
	maxSegmentElements = collection.MaxStretches / 2
	// segmentsPerMiss sets the pace at which a job prefetches a whole collection. Each time the job needs data that has
	// not been read yet (a miss), it requests this many segments of the collection.
	segmentsPerMiss = 4
)
