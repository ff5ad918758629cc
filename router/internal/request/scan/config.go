package scan

import (
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/router/internal/api/calls"
)

// Config configures a Scanner. It has no defaults: router.Config holds and validates them.
type Config struct {
	Calls *calls.Runner
	// Gathered limits the extra memory for records that are too large for a scan's own buffer of WindowBytes.
	Gathered *calls.GatherLimiter
	// MaxScans bounds the scans that run at once.
	MaxScans int
	// Account makes the scans count against the router's overall memory limit. It may be nil.
	Account *budget.Account
	// WindowBytes is how many bytes one scan may buffer. The scan divides them among the shards.
	WindowBytes int
}

const (
	// MessageBytes is the size at which a scan sends the records that it has collected as one message.
	MessageBytes   = 64 << 10
	messageRecords = 512
)

// A [draft] may have this many bytes. A scan that turns out larger reads them again from a snapshot, which is cheap to
// take in one shard.
const (
	draftBytes           = 256 << 10
	draftBytesInOneShard = MessageBytes
	draftAttempts        = 3
)

const (
	// maxEndedScans bounds [EndedScans]. Those of all routers share an owner's allowance with the running scans (B33).
	maxEndedScans = 16
	// stateIdle is how long a store keeps an unused snapshot. An ended scan's state that is older has expired, or is in
	// use again at another router.
	stateIdle = 35 * time.Second
)

// firstPageBytes limits the first page that a scan reads from a shard. The limit doubles with each further page. A
// scan with little buffer memory uses lower limits, but never less than minPageBytes.
const (
	firstPageBytes = 16 << 10
	minPageBytes   = 4 << 10
)

const (
	// gatherTime is how long a count waits for others. The counts of a router's quotas begin at the same instant.
	gatherTime = time.Millisecond
	// mergedCountTimeout is how long an unavailable target holds up the other shards of a merged read of counters.
	mergedCountTimeout = time.Second
)

// maxCounterReads bounds the requests that a [counterRound] has in flight.
const maxCounterReads = 64

// maxDoublings bounds how often a scan doubles the number of records that it requests per page from a shard.
const maxDoublings = 16

// maxMergedPages is how many combined pages a scan requests from a store. A combined page holds the sorted records of
// several shards. Afterwards the scan reads each shard separately. That is faster for a long scan, because the shards
// are then read in parallel.
const maxMergedPages = 3

// deleteStep is how many keys one command of a range deletion removes.
const deleteStep = 512

// maxMeasured bounds the concurrent requests with which a scan asks for the sizes of single keys.
const maxMeasured = 8
