package watch

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Config configures a Hub. It has no defaults: router.Config holds and validates them.
type Config struct {
	Dispatcher *dispatch.Dispatcher
	Guard      *guard.Guard
	// Scan passes the records of a range to the callback, on behalf of the guard.Caller in ctx.
	Scan       func(ctx context.Context, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error
	MaxWatches int
	// Account puts the watches under the router's memory ceiling. It may be nil.
	Account *budget.Account
	// RingBytes bounds the memory for the recent changes that the hub keeps of all shards, including the values that
	// were read separately for those changes.
	RingBytes int
	// Timeout is how long a shard may be unavailable before its watches end with an error.
	Timeout time.Duration
	Metrics prometheus.Registerer
}

// For cursor.go.
const (
	// lingerTime is how long a cursor keeps running after its last watch has ended. A watch that reconnects within
	// that time can catch up from the cursor's recent pages.
	lingerTime = 30 * time.Second
	// pageWait is how long a store may hold a request for a page while there are no changes. Each new request lets
	// the router notice new routes and unresponsive stores, and costs an idle shard one message.
	pageWait = 2 * time.Second
)

// For deliver.go.
const (
	// maxMessageBytes bounds a message that has more than one change.
	maxMessageBytes = 64 << 10
	// freeMessageBytes is the size up to which a message is not charged to a budget. The limit on watches bounds
	// the memory of such messages.
	freeMessageBytes = 2 << 10
	// maxRoomWait bounds how long a watch waits to reserve memory for a message.
	maxRoomWait = 30 * time.Second
)

// For hub.go.
const (
	// idleTokenBytes is how many bytes of changes a cursor reads before idle watches are due a new resume token. It
	// is a small part of the smallest history that a shard keeps.
	//
	// A busy shard keeps less than a minute of history. With an older token, an idle watch could not resume although
	// it has missed nothing. A token costs about as much to send as a change, so tokens are sent as rarely as the
	// history allows.
	idleTokenBytes = 1 << 20
	// idleTokenEvery is how often idle watches get a resume token even if few changes pass. These messages also keep
	// proxies from closing the connection.
	idleTokenEvery = 20 * time.Second
	// When the hub sends tokens to all idle watches, it pauses after every tokenGroup watches, so that changes
	// are not delayed.
	tokenGroup      = 100
	tokenGroupPause = 5 * time.Millisecond
	// Hub.values gets 1/valuesShare of Config.RingBytes.
	valuesShare = 4
	// The size limit of a page of changes is a quarter of Hub.ringShare, clamped between these bounds.
	minPageBytes = 4 << 10
	maxPageBytes = 256 << 10
	// busyPause is the wait before the hub retries a request that this router has refused as BUSY.
	busyPause = 50 * time.Millisecond
)

// For pace.go.
const (
	// promptTime is how long a cursor asks for pages without pauses after a change that some watch has selected.
	promptTime = 100 * time.Millisecond
	// unwantedEvery is the interval between a cursor's requests for pages once no watch has selected any of its
	// changes for promptTime.
	unwantedEvery = 20 * time.Millisecond
)

// For parts.go.
const (
	// maxQueueBytes bounds the events that cursors queue for one watch.
	maxQueueBytes = 32 << 10
	// maxReplayBytes bounds the events that a lagging watch takes at a time from the pages that cursors keep.
	maxReplayBytes = 64 << 10
)

// For resume.go.
const (
	// maxVerifyTime is how long an unavailable shard holds up the first message of a resumed watch.
	maxVerifyTime = time.Second
)

// For ring.go.
const (
	// maxOlderPages bounds the length of ring.older, and thus the time to search it. maxPagesAtOnce bounds the pages
	// that a lagging watch takes from a ring at a time.
	maxOlderPages  = 256
	maxPagesAtOnce = 64
)

// For start.go.
const (
	// maxPositionReads bounds the shards that one watch asks at once.
	maxPositionReads = 32
	// maxSplitRetries bounds how often a watch asks for the shards' positions again because one has split
	// meanwhile.
	maxSplitRetries = 4
)

// For token.go.
const (
	// maxParts bounds the hash ranges in a resume token. No cluster has more shards than this.
	maxParts = 4096
)

// For token_timers.go.
const (
	// timerSpread is how early a watch's timer for a resume token may fire, because several watches share one Go
	// timer. The nominal delay is tokenWithin, and even an early timer waits at least tokenEvery.
	timerSpread = 100 * time.Millisecond
)

// For values.go.
const (
	maxValueReads = 512
	// valueOverhead is the memory that a cached read takes in addition to its key and value.
	valueOverhead = 512
)

// For watch.go.
const (
	// tokenWithin bounds how long after a change a watch sends the next resume token.
	tokenWithin = time.Second
	// tokenEvery is the shortest interval at which a watch of many shards attaches a resume token to its changes. A
	// token takes 16 bytes for each shard. The interval is shorter than tokenWithin, so that under steady changes no
	// token needs a message of its own.
	tokenEvery = 750 * time.Millisecond
)
