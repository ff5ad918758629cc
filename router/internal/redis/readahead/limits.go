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
	// AbsentAfterReads is how many reads in a row must find similar uncached keys absent before the Cache assumes
	// that the next such key is absent too. Keys are similar if they differ only in words with digits.
	AbsentAfterReads = 8
	// ReadsAfterMismatch is how many real reads in a row must agree with the Cache after a mismatch, before
	// speculative reads resume. However often other clients write, at most one use of a key in 90 is then a wrong
	// speculative read.
	ReadsAfterMismatch = 32
)

// These limits bound the work of predicting a script's undeclared keys (predict.go, predict_ids.go).
const (
	// maxMisses bounds how many fetched keys and nodes an Example records for one call of a script.
	maxMisses = 16
	// maxIDSources bounds the increments and pops that an Example records.
	maxIDSources = 4
	// maxSearchedArgs is how many declared keys of a call, and how many other arguments, are searched for IDs.
	maxSearchedArgs = 64
	// maxSearchedBytes is how many leading bytes of a key or argument are split into words.
	maxSearchedBytes = 512
	// maxIDsInText bounds the IDs in one key, field or member. No prediction is derived from a name with more IDs.
	maxIDsInText = 4
)

// These limits apply to reading keys by range scans. A page is the result of one scan (pages.go).
const (
	// RecordsPerKey is how many records a job may scan for each key that it has used. It is also the smallest number
	// of records for which a scan is sent. Neither rule applies to a wide job (one with very many keys). Scanning
	// this many records costs about as much as a round trip, so useless scans at most double the cost of a job's
	// reads.
	RecordsPerKey = 32
	// maxPageRecords and maxPageBytes bound one page, so that a store reads it in about a millisecond.
	maxPageRecords, maxPageBytes = 1024, 512 << 10
	// pageOverhead is the memory that a page takes in addition to its records.
	pageOverhead = 256
	// pageRecordOverhead is the memory that a record of a page takes in addition to its data.
	pageRecordOverhead = 160
)

// These limits apply to reading ahead in a collection over which a script loops (sweep.go).
const (
	// argsAfterMisses is how many nodes of one collection a job must have had to fetch before it prefetches the
	// fields or members that the script's next arguments name.
	argsAfterMisses = 4
	// argsPerMiss is how many of a script's next arguments a job looks up at once, when it prefetches them as fields
	// or members of a collection.
	argsPerMiss = 128
	// roundTripBytes is the number of a collection's bytes whose reading costs as much as one round trip over
	// loopback.
	roundTripBytes = 12 << 10
	// sweepAfterMisses is the fewest node fetches in one collection after which a job reads ahead through the whole
	// collection. Scripts without a loop stay below this number.
	sweepAfterMisses = 16
	// segmentBytes is the intended size of a segment, the part of a collection that one read-ahead request covers.
	segmentBytes = 64 << 10
	// MaxSegmentBytes bounds the size of the nodes that one read-ahead request returns, because elements may be
	// larger than estimated.
	MaxSegmentBytes = 16 * segmentBytes
	// maxSegmentElements is the most elements that one read-ahead request reads with the op collection.Dump.
	maxSegmentElements = collection.MaxStretches / 2
	// segmentsPerMiss is how many read-ahead requests a job sends at once, after it has had to fetch a node.
	segmentsPerMiss = 4
)
