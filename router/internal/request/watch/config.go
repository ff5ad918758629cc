package watch

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Config configures a Hub. It has no defaults: router.Config holds and validates them.
type Config struct {
	Calls *calls.Runner
	Guard *guard.Guard
	// Scan passes the records of a range to the callback, on behalf of the guard.Caller in ctx.
	Scan       func(ctx context.Context, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error
	MaxWatches int
	// BufferBytes bounds the memory of streams, long keys and queues.
	BufferBytes int64
	// These make MaxWatches and BufferBytes count against the router's overall memory limit. They may be nil.
	Account, BufferAccount *budget.Account
	// RingBytes bounds the memory that the router uses to cache recent changes for watches. The limit is for all
	// shards together, and includes the separate cache of large values.
	RingBytes int
	// Timeout is how long a shard may be unavailable before its watches end with an error.
	Timeout time.Duration
	// Sample adds a message of changes to the load statistics. If "exact" is set, the watch is of the span's first key only.
	// It may be nil.
	Sample  func(caller *guard.Caller, watched guard.Span, exact bool, changes, bytes int)
	Metrics prometheus.Registerer
}

// These constants control how the router follows a shard's changes (cursor.go).
const (
	// lingerTime is how long the router keeps fetching a shard's changes after the last watch of that shard has
	// ended. A watch that reconnects within that time can catch up from the router's memory.
	lingerTime = 30 * time.Second
	// The router fetches a shard's changes by long polling. If there is no change, the store waits up to pageWait
	// before it answers, and the router then asks again. A shorter wait would reveal new routes and unresponsive
	// stores sooner, but would cost more requests.
	pageWait = 2 * time.Second
	// narrowAfter is how long the router goes on asking for the keys of a watch that has ended. A watch that reconnects
	// within that time needs no wider filter.
	narrowAfter = 5 * time.Second
	// maxAbandoned bounds how many requests in a row a cursor abandons for a wider filter. The next one does not wait
	// at the store and is not abandoned, so that a stream of new watches cannot starve the others.
	maxAbandoned = 2
)

// These limits apply to the messages that a watch sends to its client (deliver.go).
const (
	// maxMessageBytes bounds a message that has more than one change.
	maxMessageBytes = 64 << 10
	// freeMessageBytes is the size up to which a watch sends a message without reserving memory for it. The memory
	// of the stream covers such messages.
	freeMessageBytes = 2 << 10
	// maxRoomWait bounds how long a watch waits to reserve memory for a message.
	maxRoomWait = 30 * time.Second
)

// These constants control the resume tokens of idle watches, the use of memory, and requests to stores (hub.go).
const (
	// Idle watches get a new resume token whenever a shard has produced idleTokenBytes of changes.
	//
	// Tokens expire, even if the watch has missed nothing. A shard accepts a token only while it still has all later
	// changes. On a busy shard, that is less than a minute. So this value is far below the amount of changes that any
	// shard keeps. It should not be much lower, because sending a token costs about as much as sending a change.
	idleTokenBytes = 1 << 20
	// An idle watch gets a new resume token at least once per idleTokenEvery. Besides keeping the token fresh, this
	// keeps proxies from closing the connection.
	idleTokenEvery = 20 * time.Second
	// The router sends resume tokens to idle watches in groups, so as not to hold up the delivery of changes.
	// tokenGroup is the number of watches in a group, and tokenGroupPause is the pause between groups.
	tokenGroup      = 100
	tokenGroupPause = 5 * time.Millisecond
	// valuesShare sets the size of the cache of large values for watches: Config.RingBytes/valuesShare. The rest of
	// RingBytes holds the shards' recent changes.
	valuesShare = 4
	// A request for a shard's changes asks for up to a quarter of the router's buffer for that shard (Hub.ringShare).
	// That size is clamped between minPageBytes and maxPageBytes.
	minPageBytes = 4 << 10
	maxPageBytes = 256 << 10
	// busyPause is the wait before the hub retries a request that this router has refused as BUSY.
	busyPause = 50 * time.Millisecond
)

// These constants estimate what a watch takes beyond its slot (memory.go).
const (
	// A watch has keyCopies of its key, and shardBytes for each of its shards. The slot covers freeFixedBytes of those.
	keyCopies, shardBytes, freeFixedBytes = 4, 112, 256
	// freeQueueBytes is the part of the queue that the slot covers: one small event.
	freeQueueBytes = 256
	// goroutinePause is how often a stream asks again for the memory that other streams hold.
	goroutinePause = time.Second
)

// These constants control how often the router asks for a shard's changes (pace.go).
const (
	// promptTime is how long the router polls a shard at full speed after one of its changes has matched a watch.
	// Without a further match, the router then starts to pause between requests.
	promptTime = 100 * time.Millisecond
	// unwantedEvery is how often the router asks for a shard's changes while no watch is interested in them. It
	// applies once no change has matched a watch for promptTime.
	unwantedEvery = 20 * time.Millisecond
)

// These limits apply to the events that one watch has yet to send (parts.go).
const (
	// maxQueueBytes bounds the size of the events that are queued for one watch.
	maxQueueBytes = 32 << 10
	// maxReplayBytes bounds how many bytes of events a lagging watch takes at a time from the router's cache of
	// recent changes.
	maxReplayBytes = 64 << 10
)

// This limit applies when a watch resumes from a token (resume.go).
const (
	// Before a resumed watch sends its first message, it waits for the stores to accept its resume token. If a shard
	// is unavailable, the watch stops waiting after maxVerifyTime, and starts anyway.
	maxVerifyTime = time.Second
)

// These limits apply to the router's cache of a shard's recent changes (ring.go).
const (
	// maxOlderPages bounds the pages of old changes that are cached per shard for lagging watches. The bound keeps
	// searches in the cache short. maxPagesAtOnce bounds how many cached pages a watch takes at a time.
	maxOlderPages  = 256
	maxPagesAtOnce = 64
)

// These limits apply when a watch starts (positions.go).
const (
	// maxPositionReads bounds the concurrent requests of a starting watch, which asks each shard for the position of
	// its latest change.
	maxPositionReads = 32
	// maxSplitRetries bounds the retries of a starting watch. The watch asks each shard for the current position in
	// its changes, and must ask again if a shard splits meanwhile.
	maxSplitRetries = 4
	// maxSurveyWait bounds how long a reading of the positions waits for its predecessor, which may be held up by a
	// store that hangs.
	maxSurveyWait = time.Second
)

// This limit applies to resume tokens (token.go).
const (
	// maxParts bounds the hash ranges in a resume token. No cluster has more shards than this.
	maxParts = 4096
)

// This constant applies to the timers that make watches send resume tokens (token_timers.go).
const (
	// Timers that are due within timerSpread of each other share one Go timer, so a token may be sent this much early.
	// Even an early token must respect the minimum gap between tokens (tokenEvery), so keep this value small.
	timerSpread = 100 * time.Millisecond
)

// These constants apply to reading and caching the values of changed keys (values.go).
const (
	maxValueReads = 512
	// valueOverhead is the memory that an entry in the cache of changed values takes in addition to its key and
	// value.
	valueOverhead = 512
)

// These constants control when a watch sends a resume token (watch.go).
const (
	// If a watch sends a change without a resume token, a token follows within this time.
	tokenWithin = time.Second
	// tokenEvery is the minimum time between the resume tokens that a watch of several shards attaches to its
	// changes. A token takes 16 bytes per shard, which is too much for every message.
	//
	// tokenEvery is shorter than tokenWithin, the deadline for sending a token in a message of its own. While changes
	// flow steadily, one of them thus carries the token before that deadline.
	tokenEvery = 750 * time.Millisecond
)
