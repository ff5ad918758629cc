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
	// Scan passes the records of a range to send, for the caller in ctx.
	Scan       func(ctx context.Context, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error
	MaxWatches int
	// Account puts the watches under the router's memory ceiling. It may be nil.
	Account *budget.Account
	// RingBytes bounds the pages that all cursors keep, and the values that were read for them.
	RingBytes int
	// Timeout is how long a shard may be unavailable before its watches end with an error.
	Timeout time.Duration
	Metrics prometheus.Registerer
}

// For cursor.go.
const (
	// lingerTime is how long a cursor outlives its last watch. Watches that reconnect find its ring.
	lingerTime = 30 * time.Second
	// pageWait is how long a page waits at its store. Asking again this often notices new routes and
	// unresponsive stores, and costs an idle shard one message.
	pageWait = 2 * time.Second
)

// For deliver.go.
const (
	// maxMessageBytes bounds a message that has more than one change.
	maxMessageBytes = 64 << 10
	// freeMessageBytes is the size up to which a message is not charged to a budget. The limit on watches bounds
	// the memory of such messages.
	freeMessageBytes = 2 << 10
	// maxRoomWait bounds the wait for the memory of a message.
	maxRoomWait = 30 * time.Second
)

// For hub.go.
const (
	// The history of a busy shard lasts less than a minute. So an idle watch needs a new token now and
	// then, or it could not resume although it has missed nothing. Ten thousand tokens cost about as
	// much as ten thousand changes, so they are sent as rarely as the history allows.
	// idleTokenBytes is a small part of the least history that a shard is given.
	idleTokenBytes = 1 << 20
	// idleTokenEvery also keeps proxies from closing the connection.
	idleTokenEvery = 20 * time.Second
	// When the hub sends tokens to all idle watches, it pauses after every tokenGroup watches, so that changes
	// are not delayed.
	tokenGroup      = 100
	tokenGroupPause = 5 * time.Millisecond
	// Hub.values gets 1/valuesShare of Config.RingBytes.
	valuesShare = 4
	// A page is a quarter of a cursor's share of the ring memory, within these bounds.
	minPageBytes = 4 << 10
	maxPageBytes = 256 << 10
	// busyPause is the wait before a request is repeated that this router has refused as BUSY.
	busyPause = 50 * time.Millisecond
)

// For pace.go.
const (
	// promptTime is how long a cursor asks for pages without pauses after a change that some watch has selected.
	promptTime = 100 * time.Millisecond
	// unwantedEvery is the interval between a cursor's pages once promptTime has passed without such a change.
	unwantedEvery = 20 * time.Millisecond
)

// For parts.go.
const (
	// maxQueueBytes bounds the events that cursors queue for one watch.
	maxQueueBytes = 32 << 10
	// maxReplayBytes bounds the events that a watch which is behind takes from rings in one turn.
	maxReplayBytes = 64 << 10
)

// For resume.go.
const (
	// maxVerifyTime is how long an unavailable shard holds up the first message of a resumed watch.
	maxVerifyTime = time.Second
)

// For ring.go.
const (
	// maxOlderPages bounds the search in ring.older, and maxPagesAtOnce what a watch takes in one turn.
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
	// maxParts bounds the ranges of a token: a cluster has no more shards.
	maxParts = 4096
)

// For token_timers.go.
const (
	// timerSpread is how much too early a shared timer may fire for a watch. It is small enough that tokenEvery
	// has still passed.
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
	// tokenWithin bounds how long after a change the next token comes.
	tokenWithin = time.Second
	// tokenEvery bounds how often a watch of many shards sends a token with its changes. A token has
	// 16 bytes for each shard. It is below tokenWithin, so that steady changes carry all tokens, and
	// none needs a message of its own.
	tokenEvery = 750 * time.Millisecond
)
