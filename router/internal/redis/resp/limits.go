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

// Limits and timeouts of connections.
const (
	// maxRejecting bounds how many excess connections are being sent the max-clients error at once. Further
	// connections are closed without a reply.
	maxRejecting = 64
	// rejectTimeout bounds the time for sending the max-clients error to one connection.
	rejectTimeout = time.Second
	// maxNameBytes bounds each text that a connection keeps about its client.
	maxNameBytes = 1 << 10
	// maxReadAhead bounds the input that one connection buffers in the background, in chunks of wire.MaxReadBytes.
	maxReadAhead = 64 << 20 / wire.MaxReadBytes
	// stallTime is how long a connection may block, for example in a write, before it starts to buffer its input in
	// the background.
	stallTime = 20 * time.Millisecond
	// halfCloseGrace is how long a scan continues after the client's input has ended. Usually the client is gone by
	// then, but some clients close only their sending side after the last command, and wait for the reply.
	halfCloseGrace = time.Second
	// idleTime is how long a connection must be without input before it frees the buffers of its last pipeline.
	idleTime = time.Second
	// fullSocketTime is how long a write to a TLS connection must block before the socket counts as full.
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
	// coalesceDelay is how long finished replies wait so that they can be sent with the rest of their batch. After
	// that time, a command on a slow shard delays only the replies of later commands.
	coalesceDelay = 5 * time.Millisecond
	// minSwitches is how often a pipeline must alternate between jobs and other commands before it is worth running
	// all its commands as jobs (the type chain). Each switch costs a commit, but a chain usually takes two commits
	// too.
	minSwitches = 2
	// maxRequestsPerSwitch bounds a pipeline's requests per switch between jobs and other commands. A pipeline with
	// more requests does not run all its commands as jobs, because a job takes more CPU time than a request.
	maxRequestsPerSwitch = 32
	// minReturningWrites is how many writes that return values, such as GETDEL, a batch may always have. The type
	// returningWrites allows more if the values are small.
	minReturningWrites = 4
	// requestBytes is roughly the memory of one planned request, including its slot in the batch and a response
	// without a value.
	requestBytes = 768
	// ownRequests is how many requests a batch may have without a charge to the memory budget.
	ownRequests = 32
	// maxFreeBytes is how many bytes of small values a batch may hold without a charge to the memory budget for
	// commands.
	maxFreeBytes = 1 << 20
	// entryOverhead is roughly the memory that a watched or tracked key takes in addition to its name.
	entryOverhead = 256
)

// maxAppendedBytes bounds the strings that an EXEC appends to without becoming a job. It is only half of the maximum
// value size, because commands can add more bytes than their arguments have, such as the digits of a sum.
const maxAppendedBytes = commands.MaxValueBytes / 2

// Limits for blocking commands.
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
	// maxInboxBytes bounds the redirected invalidations that wait for one connection. Above this size they are
	// replaced by one invalidation of all keys.
	maxInboxBytes = 1 << 20
	// inboxKeyBytes is the memory overhead of a key in a redirected invalidation, assuming one message per key.
	inboxKeyBytes = 64
	// feedStartTime is how long a connection waits for the change feed to start, if the connection can also go on
	// without the feed.
	feedStartTime = 2 * time.Second
	// feedWaitTime is how long a subscriber of keyspace events waits for the change feed to run. It is long enough
	// for a Raft election.
	feedWaitTime = 5 * time.Second
	// The pause after a failure of the change feed starts at minFeedPause, and doubles up to maxFeedPause.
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

// Limits for commands on a whole database or on the server.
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
	// The limits of SLOWLOG equal Redis's defaults.
	slowAfter      = 10 * time.Millisecond
	maxSlowEntries = 128
	maxSlowKey     = 128
)

// Limits for INFO and MONITOR.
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
	// monitorLineBytes is the memory that a line of MONITOR takes in addition to its text, keys and channel.
	monitorLineBytes = 128
)
