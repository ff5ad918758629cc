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
	// WindowBytes is how many bytes one scan may buffer. The scan divides them among the shards.
	WindowBytes int
}

const (
	// MessageBytes is the size at which a scan sends the records that it has collected as one message.
	MessageBytes = 64 << 10
	// messageRecords bounds the records in one message of a scan.
	messageRecords = 512
)

// The first page that a scan reads from a shard may have firstPageBytes, and the limit doubles with each page.
// However small Config.WindowBytes is, a page may have minPageBytes.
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

// deleteStep is how many keys one command of a range deletion removes.
const deleteStep = 512

// maxMeasured bounds how many keys a count measures at the same time with separate requests.
const maxMeasured = 8
