package etcd

import "time"

// The limits of what a router remembers.
const (
	// maxSpaces bounds the registry. A space that has been forgotten costs one empty command at its next read.
	maxSpaces = 16 << 10
	// cachedBytes is the memory of an item in a cache, apart from its keys and value.
	cachedBytes = 512
	// A full cache takes only one in bulkValuesPerCached of the values of a read that has at least minBulkValues.
	minBulkValues, bulkValuesPerCached = 64, 16
	// maxCountBytes bounds the remembered counts, and minRememberedCount is the count below which one saves too little.
	maxCountBytes      = 1 << 20
	minRememberedCount = 64
	// Fetching a change of usualChangeBytes costs about half as much as counting keysPerChange keys in the store.
	keysPerChange, usualChangeBytes = 8, 512
)

// The limits of one request to a store.
const (
	// A scan of entries asks for at least minPageKeys, because keys that it must rewind may drop out. It doubles its pages up to
	// maxPageKeys.
	minPageKeys, maxPageKeys = 16, 4096
	maxPageBytes             = 512 << 10
	// A fetch of values ends at fetchKeys, or once the known sizes reach fetchBytes. Keys, and values of unknown size,
	// get fetchSlackBytes.
	fetchKeys, fetchBytes, fetchSlackBytes = 1024, 2 << 20, 1 << 20
	// maxPrefetchedKeys bounds the single keys of a Txn that are read together with the head.
	maxPrefetchedKeys = 256
)

// The limits of one call.
const (
	// maxReads bounds how often a read starts, if jumps or trimming overtake it.
	maxReads = 4
	// keyValueBytes is the memory of a key in a reply that is being assembled, apart from its name and value.
	keyValueBytes = 256
	// A sorted Range with a limit drops its surplus keys whenever they exceed both this number and the limit.
	maxSurplusKeys = 4096
	// chunkBytes ends a chunk of RangeStream.
	chunkBytes = 1 << 20
)

// At a full quota, a router compacts down to quotaHistory, at most once in quotaPause.
const quotaHistory, quotaPause = time.Minute, 10 * time.Second
