package dispatch

import "time"

// maxRetryTime caps the timeout of every request, and thus how long a write is retried. Shards remember a write's
// result only for this long, and could not recognize a later retry as a duplicate.
const maxRetryTime = 10 * time.Minute

// opBytes is the approximate memory that each operation of a batch or transaction takes in addition to its encoded
// size.
const opBytes = 256

// The reserve for the tenants that have not caused an overload (shares.go).
const (
	// sharePart is the part of Config.MaxInflight by which their requests may exceed it.
	sharePart = 8
	// maxShareBytes is the size up to which these may also exceed Config.MaxInflightBytes.
	maxShareBytes  = 8 << 10
	tenantCounters = 1 << 14
)

// How long a rejected client should wait.
const (
	retryMS = 10
	// SlowRetryMS is how long a client is told to wait before a retry, if its request was rejected because a store or
	// client is slow.
	SlowRetryMS  = 50
	largeRetryMS = 1000
)

// These limits bound the memory for reading large values (largevalues.go).
const (
	// LargeValueBytes is the size of the largest value that a get may read without reserving memory.
	LargeValueBytes = 256 << 10
	// maxLargeBytes bounds the total memory that is reserved for reading large values. It is enough to saturate the
	// network, and small enough for the values to stay in CPU caches.
	maxLargeBytes = 16 << 20
	// The load counts as light while at most fewRequests requests are in flight. Under light load, the router reads
	// even large values without reserving memory first.
	fewRequests = 32
)

// These constants control how several gets are combined into one Fetch request (sharedfetch.go).
const (
	// Under load, the router combines several single-key reads into one Fetch request. It does so only if it has at
	// least minSharedGets requests in flight per shard. At 8 requests per shard, combining saved nothing.
	minSharedGets = 10
	// maxSharedGets bounds how many gets are combined into one Fetch request. A store reads the keys of a Fetch one
	// after the other, so a large Fetch would be slow if its keys must be read from disk.
	maxSharedGets = 16
	// sharedFetchTime is the timeout of a Fetch request that combines several gets. It bounds how long one slow key
	// delays the others. A get is combined with others only if its own timeout is at least minTimeToShare.
	sharedFetchTime = 100 * time.Millisecond
	minTimeToShare  = 10 * sharedFetchTime
	// sharingPause is how long the router stops combining gets into one Fetch request after such a request has
	// failed.
	sharingPause = 5 * time.Second
)

// writeWindowBytes is how many bytes of large writes may be in flight for each store of the cluster. More bytes would
// add no throughput: they would overflow the stores' queues and logs, and delay small requests.
const writeWindowBytes = 3 << 20

// MaxResponseBytes is a soft limit on the total size of the values in the response to a batch. One record may go over
// the limit. Even then, the response fits in a message of 16 MiB.
const MaxResponseBytes = 11 << 20

// These constants control how concurrent transactions send their steps together as a group (txn_groups.go).
const (
	// Concurrent transactions delay their requests to stores briefly, so that several requests can share a log entry.
	// This pays only if at least minGrouped transactions are running. With fewer, requests are sent at once.
	minGrouped = 16
	// maxGroup bounds how many transactions send their steps together as one group. High load thus yields several
	// groups, so that the router can prepare one while the stores process another.
	maxGroup = 64
	// Transactions send their requests to stores in groups. The next group waits until most earlier transactions have
	// been answered. Waiting for all would let the slowest one set the pace.
	//
	// groupRatio defines "most". For example, a group of 30 is sent once at most 30/groupRatio earlier transactions
	// are unanswered. A group that reaches the size maxGroup is sent at once.
	groupRatio = 10
	// maxGroupDelay bounds how long a transaction's request to a store waits to be batched with those of other
	// transactions. A busy machine needs about this long to process a full batch (maxGroup transactions).
	maxGroupDelay = 5 * time.Millisecond
)

// These constants apply to the background cleanup of finished and abandoned transactions (txn_background.go).
const (
	// maxResolvers bounds the running resolvers. A resolver finishes an abandoned transaction, and takes about 2 KiB.
	// The bound applies separately to two kinds:
	//   - Resolvers that start because a request is blocked by the transaction's lock.
	//   - Resolvers that start because a store has reported the transaction as abandoned.
	//
	// With one common bound, the second kind could crowd out the first while a shard is unavailable.
	maxResolvers = 512
	// These constants apply to TxnForget requests, which let a shard drop its record of a finished commit. The router
	// collects these requests, and sends them after forgetAfter or once maxUnforgotten are waiting. forgetAfter must
	// be well below 3 s, after which the shard would report the transaction as abandoned.
	forgetAfter    = 500 * time.Millisecond
	maxUnforgotten = 4096
	forgetTimeout  = 5 * time.Second
)

// These constants apply to Wait requests, with which blocking commands wait for a key to change (collection_wait.go).
const (
	// waitTime is how long a store waits for a key to change before it answers "not changed". waitTimeout is the
	// timeout of such a request. It must be more than twice waitTime, because a store waits for at most half of a
	// request's timeout.
	waitTime    = 20 * time.Second
	waitTimeout = 2*waitTime + 5*time.Second
	// cancelTimeout is the timeout of the request that tells a store to stop waiting for a key to change. It can be
	// short, because the store stops after waitTime anyway.
	cancelTimeout = time.Second

	// waitBytes is the estimated memory of one request that waits for a key to change, excluding the key.
	// maxWaitBytes bounds the total for a router. A store limits the calls and bytes on each stream, and these
	// long-lived requests must leave room for others.
	waitBytes    = 1 << 10
	maxWaitBytes = 16 << 20
)

// These constants decide when requests keep timing out (timeouts.go).
const (
	// minTimeoutWait is how long the cluster must have kept a request waiting for its timeout to count. It lies between
	// a store's wait for a lock, 500 ms, and what remains of a client's deadline of 1 s.
	minTimeoutWait = 750 * time.Millisecond
	// An episode is reported once it has minTimeoutWaves timeouts that lie timeoutWave apart, and has lasted for
	// timeoutsReportedAfter. A failover is shorter.
	minTimeoutWaves       = 3
	timeoutWave           = time.Second
	timeoutsReportedAfter = 5 * time.Second
	// timeoutsEndAfter exceeds the default timeout, so that one client without concurrency keeps an episode going.
	timeoutsEndAfter = 15 * time.Second
)

// A request for a pin fails with CUT_LOST once the pin's store has been unreachable for so long (cut.go).
const (
	// snapshotOutage outlasts an election, after which the shard can take a new snapshot. It also leaves time to notice
	// a silent link, which takes a second, and to reach the store through another one.
	snapshotOutage = 2 * time.Second
	// cutOutage is longer, because a backup that loses its cut must copy everything again.
	cutOutage = time.Minute
)

// Rate and burst of the slow log, in lines.
const (
	slowPerSecond = 5
	slowBurst     = 20
)
