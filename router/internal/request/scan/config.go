package scan

import (
	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/router/internal/api/calls"
)

// Config configures a Scanner. It has no defaults: router.Config holds and validates them.
type Config struct {
	Calls *calls.Runner
	// Gathered is charged for records that do not fit a scan's WindowBytes.
	Gathered *calls.GatherLimiter
	// MaxScans bounds the scans that run at once.
	MaxScans int
	// Account puts the scans under the router's memory ceiling. It may be nil.
	Account *budget.Account
	// WindowBytes is what one scan buffers, shared among the shards.
	WindowBytes int
}

const (
	// MessageBytes is the size at which a scan sends the records that it has collected as one message.
	MessageBytes = 64 << 10
	// messageRecords bounds the records in one such message.
	messageRecords = 512
)

// A shard's pages start at firstPageBytes and double. However small the window is, a page may have minPageBytes.
const (
	firstPageBytes = 16 << 10
	minPageBytes   = 4 << 10
)

// maxCounterReads bounds the shards that one read of counters asks at once.
const maxCounterReads = 64

// maxDoublings bounds how often the record limit of a cursor's pages doubles, starting from cursor.share.
const maxDoublings = 16

// maxMergedPages is how many pages a scan lets a store merge from several shards. After that it reads each shard
// separately. That is faster for a long scan: a merged page seeks in all its shards on one goroutine, while
// single shards are read in parallel and ahead.
const maxMergedPages = 3

// deleteStep is how many keys one command removes.
const deleteStep = 512

// maxMeasured bounds the concurrent requests for the sizes of single keys that one count makes.
const maxMeasured = 8
