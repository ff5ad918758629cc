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
	// freeMessageBytes are not charged. The limit on watches bounds such messages.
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
	// A round of tokens pauses after each group, so that changes pass it.
	tokenGroup      = 100
	tokenGroupPause = 5 * time.Millisecond
	// valuesShare divides Config.RingBytes for Hub.values.
	valuesShare = 4
	// The bounds of a page, which takes a quarter of a share of the ring.
	minPageBytes = 4 << 10
	maxPageBytes = 256 << 10
	// busyPause precedes another request after the router itself was too busy for one.
	busyPause = 50 * time.Millisecond
)

// For pace.go.
const (
	// promptTime is how long a cursor follows every batch after a change that a watch has wanted.
	promptTime = 100 * time.Millisecond
	// unwantedEvery is the interval of its pages after that.
	unwantedEvery = 20 * time.Millisecond
)

// For parts.go.
const (
	// maxQueueBytes bounds the events that cursors queue for one watch.
	maxQueueBytes = 32 << 10
	// maxReplayBytes bounds those that it takes from rings in one turn.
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
	// maxSplitRetries bounds how often it starts over because a shard has split meanwhile.
	maxSplitRetries = 4
)

// For token.go.
const (
	// maxParts bounds the ranges of a token: a cluster has no more shards.
	maxParts = 4096
)

// For token_timers.go.
const (
	// timerSpread is how early a token may be asked for. That leaves it after tokenEvery.
	timerSpread = 100 * time.Millisecond
)

// For values.go.
const (
	maxValueReads = 512
	// valueOverhead is the memory of a known read beside its key and value.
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
