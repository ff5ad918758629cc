package resp

import (
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// The defaults of Config. The daemon derives the first two from --memory (internal/process/memory/router.go).
const (
	defaultMaxHeldBytes   = 256 << 20
	defaultMaxClients     = 10_000
	defaultWriteTimeout   = 30 * time.Second
	defaultCommandTimeout = 30 * time.Second
	defaultRunTime        = script.DefaultTimeout
	defaultRetryTime      = 5 * time.Second
	defaultMaxCursors     = 65_536
)

// Connections.
const (
	// maxRejecting bounds concurrent rejections. Beyond it, connections close without a reply.
	maxRejecting = 64
	// rejectTimeout bounds one rejection.
	rejectTimeout = time.Second
	// maxNameBytes bounds each text that a connection keeps about its client.
	maxNameBytes = 1 << 10
	// maxReadAhead bounds one connection's read-ahead, in chunks of MaxReadBytes.
	maxReadAhead = 64 << 20 / wire.MaxReadBytes
	// stallTime is how long an operation may block before read-ahead starts.
	stallTime = 20 * time.Millisecond
	// halfCloseGrace is how long a scan continues after EOF. Most such clients are gone, but some
	// half-close after the last command and wait for the reply.
	halfCloseGrace = time.Second
	// After idleTime without input a connection frees what its last pipeline needed.
	idleTime = time.Second
	// With TLS, only a write that takes fullSocketTime shows that the socket is full.
	fullSocketTime = 50 * time.Millisecond
)

// Pipelines, and the memory that they are charged.
const (
	// window is how many requests of one connection are in flight at once.
	window = 256
	// yieldEvery is the number of reads after which a pipeline yields the CPU. If a store in this process answers the
	// reads at once, the connection never blocks. It would then keep the store's workers off the core for Go's whole
	// time slice of 10 ms.
	yieldEvery = 32
	// maxBatchRequests bounds the requests of a batch. A command with more keys runs in chunks, or gets its own
	// batch.
	maxBatchRequests = 1024
	// maxBatchCalls bounds the commands of a batch, including those without requests. Each may be a job, which holds
	// 1 KiB without a charge (package eval).
	maxBatchCalls = 1024
	// Size limit for merging consecutive writes to one key.
	maxMergedBytes = 256 << 10
	// coalesceDelay is how long replies wait to be sent with the rest of their batch. After that,
	// a slow shard delays only the replies that follow its own.
	coalesceDelay = 5 * time.Millisecond
	// minSwitches is how often a pipeline must alternate between jobs and other commands before it is worth running
	// them all as jobs (see chain). That usually takes two commits itself.
	minSwitches = 2
	// maxRequestsPerSwitch keeps a pipeline with few jobs out of a chain, because a job takes more CPU time than a request.
	maxRequestsPerSwitch = 32
	// minReturningWrites is how many writes that return values, such as GETDEL, a batch may always have; see
	// returningWrites.
	minReturningWrites = 4
	// requestBytes is about what a planned request takes with its slot and a response without a value.
	requestBytes = 768
	// ownRequests is how many requests a batch may have without a charge to the memory budget.
	ownRequests = 32
	// maxFreeBytes is how many bytes of small values a batch may hold without a charge to the memory budget for
	// commands.
	maxFreeBytes = 1 << 20
	// entryOverhead is roughly what a watched or tracked key takes beside its name.
	entryOverhead = 256
)

// maxAppendedBytes bounds the strings that an EXEC appends to without becoming a job. It is only half of the maximum
// value size, because commands can add more bytes than their arguments have, such as the digits of a sum.
const maxAppendedBytes = commands.MaxValueBytes / 2

// Blocking commands.
const (
	// placeBytes is roughly the memory that a blocked command takes for each key, including the key's Wait request.
	placeBytes = 1 << 10
	// waitPause is the least time after a key's Wait request has failed before the blocked commands are tried again.
	waitPause = 200 * time.Millisecond
)

// Published messages, tracking and keyspace events.
const (
	// maxPublishingBytes is how much a connection publishes before it waits for the other routers.
	maxPublishingBytes = 64 << 10
	// maxPrefixes bounds the CLIENT TRACKING prefixes of one connection, because each prefix is compared with every
	// other.
	maxPrefixes = 1024
	// maxInboxBytes bounds the invalidations that wait for one connection. Beyond it they become a flush.
	maxInboxBytes = 1 << 20
	// inboxKeyBytes is the memory overhead of a key in a redirected invalidation, assuming one message per key.
	inboxKeyBytes = 64
	// feedStartTime is how long connections that can do without the feed wait for its start.
	feedStartTime = 2 * time.Second
	// feedWaitTime is how long a subscriber waits for a feed that it needs. An election fits into it.
	feedWaitTime = 5 * time.Second
	// The pause after a failure of the feed doubles from the first of these to the second.
	minFeedPause = 50 * time.Millisecond
	maxFeedPause = 2 * time.Second
	// feedTick is the interval at which clients' caches are flushed while the feed is down, and at which routers
	// compare their event settings.
	feedTick = 5 * time.Second
	// maxSettingDelay is how long CONFIG SET waits for another router before it replies.
	maxSettingDelay = time.Second
	// maxPolicySilence is the time in which the placement driver normally confirms the policy three times. A policy
	// that arrives after a longer silence may be late.
	maxPolicySilence = 3 * time.Second
	// A namespace may change notify-keyspace-events settingBurst times at once, and then once per settingInterval.
	// Each change costs a write to etcd, and a new policy for all routers.
	settingBurst    = 10
	settingInterval = time.Second
)

// Commands on the server.
const (
	// Size limit of one SCAN call, regardless of COUNT.
	maxScanBytes = 1 << 20
	// Size limit of a KEYS reply.
	maxKeysBytes = 64 << 20
	// RANDOMKEY reads a page of keys at a random point, then moves to the next page with
	// probability 1/2, a bounded number of times.
	randomPage  = 64
	randomPages = 16
	// maxCommandNames bounds the names in one COMMAND INFO or COMMAND DOCS of a script.
	maxCommandNames = 256
	// maxPatterns is the number of grants that a user can have.
	maxPatterns = 256
	// SLOWLOG has Redis's defaults.
	slowAfter      = 10 * time.Millisecond
	maxSlowEntries = 128
	maxSlowKey     = 128
)

// INFO and MONITOR.
const (
	// maxErrorCodes bounds the distinct error codes that INFO counts, as in Redis. Scripts can invent any number of
	// codes. Those beyond the limit count as ERR.
	maxErrorCodes     = 128
	maxErrorCodeBytes = 32
	// INFO waits this long for a new count of the keys, and then shows the previous count. Libraries send INFO
	// without arguments whenever they connect, so that form waits less than an INFO that names its sections.
	plainCountWait = 20 * time.Millisecond
	namedCountWait = time.Second
	// maxMonitors bounds the MONITOR connections of one namespace, because each command is passed to all of them.
	maxMonitors = 16
	// maxMonitorBytes bounds the lines that wait for one monitor. Further ones are skipped.
	maxMonitorBytes = 1 << 20
	// These bound the arguments that a line of MONITOR shows, and the bytes of each argument.
	maxMonitoredArgs, maxMonitoredArgBytes = 32, 256
	// monitorLineBytes is what a line takes beside its text and names.
	monitorLineBytes = 128
)
