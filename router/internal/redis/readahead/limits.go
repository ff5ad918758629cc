package readahead

import "github.com/miruvor/miruvor/shard/collection"

// These limits apply to the cache (cache.go).
const (
	// MaxCachedValueBytes bounds the value of a cached record. The caller does not store larger ones.
	MaxCachedValueBytes = 16 << 10
	// maxCachedNodeBytes bounds the cached nodes of one collection. It is enough for both ends of a queue, or
	// for a sorted set of a few thousand members.
	maxCachedNodeBytes = 256 << 10
	// entryOverhead is the memory that a cached record takes in addition to its key and data.
	entryOverhead = 320
	// nodeOverhead is the memory that a cached node takes in addition to its data.
	nodeOverhead = 128
)

// These limits decide when a read is speculative (speculate.go).
const (
	// scoreSlots is the size of the hash table that records how often speculative reads would have been right.
	scoreSlots = 1 << 14
	// AbsentAfterReads is how many reads in a row must find uncached keys of one shape absent before the Cache
	// speculates that the next such key is absent too.
	AbsentAfterReads = 8
	// ReadsAfterMismatch is how many reads in a row must agree with the Cache after one has disagreed, before it
	// speculates again. However often other clients write, at most one use of a key in 90 is then a wrong
	// speculative read.
	ReadsAfterMismatch = 32
)

// These limits bound the work of a prediction (predict.go, predict_ids.go).
const (
	// maxMisses bounds the keys and nodes that an Example records as missed.
	maxMisses = 16
	// maxIDSources bounds the increments and pops that an Example records.
	maxIDSources = 4
	// maxSearchedArgs is how many declared keys of a call, and how many other arguments, are searched for IDs.
	maxSearchedArgs = 64
	// maxSearchedBytes is how many leading bytes of a key or argument are split into words.
	maxSearchedBytes = 512
	// maxIDsInText bounds the IDs in one key, field or member. A text with more is not predicted.
	maxIDsInText = 4
)

// These limits apply to pages (pages.go).
const (
	// RecordsPerKey is how many records a job may scan for each key that it has used. A wide job (one with very many
	// keys) is exempt. No scan for fewer records than this is sent. Scanning this many records costs about as much as
	// a round trip, so useless scans at most double the cost of a job's reads.
	RecordsPerKey = 32
	// maxPageRecords and maxPageBytes bound one page, so that a store reads it in about a millisecond.
	maxPageRecords, maxPageBytes = 1024, 512 << 10
	// pageOverhead is the memory that a page takes in addition to its records.
	pageOverhead = 256
	// pageRecordOverhead is the memory that a record of a page takes in addition to its data.
	pageRecordOverhead = 160
)

// These limits apply to sweeps (sweep.go).
const (
	// argsAfterMisses is how many nodes of one collection a job must have had to fetch before it prefetches the
	// fields or members that the script's next arguments name.
	argsAfterMisses = 4
	// argsPerMiss is how many of the script's arguments a job looks up in one such prefetch.
	argsPerMiss = 128
	// roundTripBytes is how much of a collection costs as much to read as one round trip over loopback.
	roundTripBytes = 12 << 10
	// sweepAfterMisses is the fewest node fetches in one collection after which a job reads ahead through the whole
	// collection. Scripts without a loop stay below this number.
	sweepAfterMisses = 16
	// segmentBytes is the intended size of a segment, the part of a collection that one read-ahead request covers.
	segmentBytes = 64 << 10
	// MaxSegmentBytes bounds the nodes of one request, because elements may be larger than estimated.
	MaxSegmentBytes = 16 * segmentBytes
	// maxSegmentElements is the most elements that one Dump reads.
	maxSegmentElements = collection.MaxStretches / 2
	// segmentsPerMiss is how many segments a job reads at once.
	segmentsPerMiss = 4
)
