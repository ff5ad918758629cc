package resp

import (
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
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
	maxRejecting  = 64
	rejectTimeout = time.Second
	// maxNameBytes bounds the length of each name that a client sets, as with CLIENT SETNAME or CLIENT SETINFO.
	maxNameBytes = 1 << 10
	// maxReadAhead limits the input that one connection buffers in the background to 64 MiB. It is a number of chunks
	// of wire.MaxReadBytes each.
	maxReadAhead = 64 << 20 / wire.MaxReadBytes
	// Some clients read no reply until they have sent their whole pipeline, which could deadlock both sides. So a
	// connection that has been blocked for stallTime, for example in a write, starts to buffer its input in the
	// background.
	stallTime = 20 * time.Millisecond
	// halfCloseGrace is how long a scan continues after the connection has read EOF. EOF usually means that the
	// client has left. But some clients close only their sending side after the last command, and wait for the reply.
	halfCloseGrace = time.Second
	// idleTime is how long a connection must be without input before it frees the buffers of its last pipeline.
	idleTime = time.Second
	// While memory is short, the server may disconnect a client that reads so slowly that the socket's send buffer
	// fills up. With TLS, the server cannot test the buffer directly. It assumes a full buffer once a write has
	// blocked for fullSocketTime.
	fullSocketTime = 50 * time.Millisecond
)

// Limits for pipelines, and estimates of the memory that they use.
const (
	// window is how many requests of one connection are in flight at once.
	window = 256
	// yieldEvery is the number of read requests after which a connection yields the CPU. A store in the same process
	// can answer reads without ever blocking the connection. Without yielding, the connection would keep the store's
	// workers off the core for Go's whole time slice of 10 ms.
	yieldEvery = 32
	// maxBatchRequests bounds the store requests of the pipelined commands that run together in one batch. A single
	// command with more keys than this is split into parts, or runs alone.
	maxBatchRequests = 1024
	// maxBatchCalls is the most commands in one batch, including those that need no store. It also bounds the memory
	// of the batch's jobs, because each job may use 1 KiB that no memory limit counts.
	maxBatchCalls = 1024
	// maxMergedBytes limits the size of a store request that merges several pipelined writes or read ops on one key.
	maxMergedBytes = 256 << 10
	// coalesceDelay is how long finished replies wait for the rest of their batch, so that all can be sent together.
	// After that time they are sent anyway, so a slow command does not hold up the replies before it.
	coalesceDelay = 5 * time.Millisecond
	// In a pipeline, each switch between a job and another command normally costs a commit. Running all the commands
	// as jobs usually takes only two commits in total. minSwitches is the least number of switches for which the
	// router does so.
	minSwitches = 2
	// A pipeline may switch often between jobs and other commands. Running all its commands as jobs saves one commit
	// per switch, but costs CPU time for each request. So the router does this only if the average number of requests
	// per switch is at most maxRequestsPerSwitch.
	maxRequestsPerSwitch = 32
	// minReturningWrites is how many value-returning writes, such as GETDEL, a batch may always hold. It may hold
	// more if recent values were small (see returningWrites).
	minReturningWrites = 4
	// requestBytes is roughly the memory of one planned request, including its slot in the batch and a response
	// without a value.
	requestBytes = 768
	// ownRequests is how many store requests each batch may hold without reserving memory for them.
	ownRequests = 32
	// maxFreeBytes is how many bytes of small responses one batch may hold without counting them against the memory
	// limit Server.budget. A response is small if it has at most budget.FreeBytes.
	maxFreeBytes = 1 << 20
	// entryOverhead is roughly the memory that a watched or tracked key takes in addition to its name.
	entryOverhead = 256
)

// Limits for the [tickets] of commands that move long strings.
const (
	// A write holds its argument and its commit, and for a moment a further copy while the argument grows.
	longWriteFactor = 3
	// RESTORE also holds the elements, the ops and the tree.
	restoreFactor = 6
	// A job that reads a long string holds its pages, the assembled value, and its reply.
	longJobFactor = 4
	// A command waits for ticketWaitFactor times Config.CommandTimeout, which outlasts a slow client that has a ticket.
	ticketWaitFactor = 3
)

// Before an EXEC with APPENDs runs, the router estimates how long each string will become. If an estimate exceeds
// maxAppendedBytes, the EXEC runs as a job instead of as one Txn. The threshold leaves a wide margin, because the
// estimate can be too low. For example, it misses the digits that an INCR in the same EXEC adds.
const maxAppendedBytes = commands.MaxValueBytes / 2

// Limits for blocking commands.
const (
	// placeBytes is roughly the memory that a blocked command takes for each key. It includes the request that waits
	// for the key to change.
	placeBytes = 1 << 10
	// While commands are blocked on a key, the router asks the key's shard to report changes. If this request fails,
	// the router pauses for at least waitPause, and then retries the commands.
	waitPause = 200 * time.Millisecond
)

// Limits for Pub/Sub messages, CLIENT TRACKING and keyspace events.
const (
	// maxPublishingBytes bounds a connection's published messages that are in flight. At this size, the connection
	// waits until the other routers have reported how many clients received them.
	maxPublishingBytes = 64 << 10
	// maxPrefixes bounds the CLIENT TRACKING prefixes of one connection, because each prefix is compared with every
	// other.
	maxPrefixes = 1024
	// With the REDIRECT option of CLIENT TRACKING, invalidations are queued in the target connection's inbox.
	// maxInboxBytes limits the size of one inbox. If the inbox overflows, its contents are replaced by one
	// invalidation of all keys.
	maxInboxBytes = 1 << 20
	// inboxKeyBytes is the memory overhead of each queued key. It assumes the worst case of one key per invalidation.
	inboxKeyBytes = 64
	// feedStartTime is how long a command such as CLIENT TRACKING ON waits for the feed to start. If the feed takes
	// longer, the command goes on without it.
	feedStartTime = 2 * time.Second
	// feedWaitTime is how long a subscription to keyspace events waits for the feed to start. It is long enough for a
	// Raft election.
	feedWaitTime = 5 * time.Second
	// If the feed fails, it is restarted after a pause. The pause starts at minFeedPause, and doubles up to
	// maxFeedPause.
	minFeedPause = 50 * time.Millisecond
	maxFeedPause = 2 * time.Second
	// feedTick is how often a router whose stream of key changes is down tells clients with CLIENT TRACKING to flush
	// their caches.
	feedTick = 5 * time.Second
	// maxPolicySilence is the longest normal gap between two messages from the placement driver. It is three times
	// the usual interval. After a longer gap, a new access policy may have arrived late. If this policy enables
	// keyspace events, the router assumes that its subscribers have missed some.
	maxPolicySilence = 3 * time.Second
	// These constants limit how often a namespace may change notify-keyspace-events. It may make settingBurst changes
	// at once, and then one per settingInterval. The limit exists because each change writes to etcd and sends a new
	// access policy to all routers.
	settingBurst    = 10
	settingInterval = time.Second
)

// Limits for commands on a whole database or on the server.
const (
	// maxScanBytes limits a SCAN reply. The scan stops once the matching keys have this total size, even if COUNT
	// asks for more.
	maxScanBytes = 1 << 20
	maxKeysBytes = 64 << 20
	// RANDOMKEY starts at a random position in key order, and reads pages of randomPage keys. After each page it
	// stops with probability 1/2, and picks a key from that page. It reads at most randomPages pages.
	randomPage  = 64
	randomPages = 16
	// maxCommandNames bounds how many commands a script may ask about in one COMMAND INFO or COMMAND DOCS.
	maxCommandNames = 256
	// maxPatterns is the most key and channel patterns that ACL SETUSER may give one user. Each pattern becomes a
	// permission entry, and the access policy allows this many entries per user.
	maxPatterns = 256
	// The limits of SLOWLOG equal Redis's defaults.
	slowAfter      = 10 * time.Millisecond
	maxSlowEntries = 128
	maxSlowKey     = 128
	// maxKeyPrefix has room for the prefix of any namespace and database.
	maxKeyPrefix = keyspace.MaxNameBytes + 16
)

// Limits for INFO and MONITOR.
const (
	// maxErrorCodes bounds the distinct error codes that INFO counts, as in Redis. Scripts can invent any number of
	// codes. Those beyond the limit count as ERR.
	maxErrorCodes     = 128
	maxErrorCodeBytes = 32
	// These constants limit how long INFO waits for a new count of the keys. After that time, INFO shows the previous
	// count.
	//   - plainCountWait is for INFO without arguments. It is short, because libraries send INFO whenever they
	//     connect.
	//   - namedCountWait is for INFO with section names, as in "INFO keyspace".
	plainCountWait = 50 * time.Millisecond
	namedCountWait = time.Second
	// A plain INFO renews counts that are older than maxCountAge. After writes of other connections it renews them
	// sooner: recountBurst times in a row, and then once in each recountInterval.
	maxCountAge     = 10 * time.Second
	recountInterval = time.Second
	recountBurst    = 8
	// maxMonitors bounds the MONITOR connections of one namespace, because each command is passed to all of them.
	maxMonitors = 16
	// maxMonitorBytes bounds the output that is queued for one MONITOR client. Lines beyond this size are dropped.
	maxMonitorBytes = 1 << 20
	// MONITOR shows at most maxMonitoredArgs arguments of a command, and at most maxMonitoredArgBytes of each
	// argument.
	maxMonitoredArgs, maxMonitoredArgBytes = 32, 256
	// monitorLineBytes is the memory that a line of MONITOR takes in addition to its text, keys and channel.
	monitorLineBytes = 128
)

// The bounds of [refusals].
const (
	// streakGap outlasts the pauses of a worker that retries, and several scrapes of the metrics.
	streakGap = 5 * time.Minute
	// maxStreaks bounds the series of a metric, and the router's report. One namespace cannot take them all.
	maxStreaks          = 128
	maxNamespaceStreaks = 16
	// In each refusalLogPeriod, the log gets one line of a streak, and maxRefusalLines of all.
	refusalLogPeriod = time.Minute
	maxRefusalLines  = 20
)
