package dispatch

import "time"

// maxRetryTime caps every deadline, because shards remember the result of a session's write
// only this long.
const maxRetryTime = 10 * time.Minute

// opBytes is the approximate memory that each operation of a batch or transaction takes in addition to its encoded
// size.
const opBytes = 256

// How long a rejected client should wait.
const (
	retryMS = 10
	// SlowRetryMS applies if the limit that was reached depends on a slow store or client to make room.
	SlowRetryMS  = 50
	largeRetryMS = 1000
)

// Large values and writes (largevalues.go, largewrites.go).
const (
	// LargeValueBytes is the size of the largest value that a get may read without reserving memory.
	LargeValueBytes = 256 << 10
	// maxLargeBytes bounds the total memory that is reserved for reading large values. It is enough to saturate the
	// network, and small enough for the values to stay in CPU caches.
	maxLargeBytes = 16 << 20
	// While at most fewRequests requests are in flight, no get has to reserve memory for its value.
	fewRequests = 32
)

// Gets that share a Fetch (sharedfetch.go).
const (
	// Gets share a Fetch only while the router has at least minSharedGets requests in flight for each shard. At
	// 8 requests per shard, sharing saved nothing.
	minSharedGets = 10
	// maxSharedGets bounds the gets in one Fetch. It is small because a store serves each Fetch with a single reader,
	// whereas keys on disk should be read in parallel.
	maxSharedGets = 16
	// sharedFetchTime is the timeout of a shared Fetch, and so bounds how long one slow key delays the others. A
	// get shares only if its own timeout is at least minTimeToShare.
	sharedFetchTime = 100 * time.Millisecond
	minTimeToShare  = 10 * sharedFetchTime
	// sharingPause is how long gets are sent singly after a shared Fetch has failed.
	sharingPause = 5 * time.Second
)

// writeWindowBytes is how many bytes of large writes may be in flight for each store of the cluster. More bytes would
// add no throughput: they would overflow the stores' queues and logs, and delay small requests.
const writeWindowBytes = 3 << 20

// MaxResponseBytes bounds the values in the response to a batch. It leaves room in a message of
// 16 MiB for one more record.
const MaxResponseBytes = 11 << 20

// Costly writes (throttle.go).
const (
	// The throttle first lets firstWindow writes of one subject (a user's op on one key) be in flight. That number
	// grows until the writes in flight add up to windowWork, assuming that each is as expensive as the last.
	firstWindow, windowWork = 2, 4 << 20
	// maxTimePerWork caps the measured duration of a write for each unit of its work, because an election may
	// have delayed the write.
	maxTimePerWork = 60 * time.Nanosecond

	// A costly write holds back the next costly write of its user and of its shard (see lane) for a multiple of its
	// own duration, but for at most maxTaken. For the user the factor is minFactor. For the shard it is the duration
	// divided by factorStep, clamped between minFactor and maxShardFactor, because a longer write delays the shard's
	// other requests more.
	minFactor, maxShardFactor = 2, 8
	factorStep                = 20 * time.Millisecond
	maxTaken                  = 4 * time.Second
	// maxFurtherWait bounds how long a costly write may wait if another write of the same user is already waiting.
	maxFurtherWait = time.Second

	// maxRemembered bounds the entries of throttle.costs. Beyond this number, the throttle also forgets the shards
	// and users in throttle.freeAt whose reserved time is over.
	maxRemembered = 4096
)

// replicasPerShard is the usual number of stores that a write occupies.
const replicasPerShard = 3

// Transaction steps that are sent together as a group (txn_groups.go).
const (
	// minGrouped is how many transactions must run concurrently before their steps wait to be sent as a group. The
	// steps of fewer transactions would seldom share a log entry.
	minGrouped = 16
	// maxGroup bounds the size of a group. Under high load, the router then prepares one group while the stores
	// process another.
	maxGroup = 64
	// A waiting group is sent once it has groupRatio times as many transactions as are still awaiting responses in
	// earlier groups. Waiting for all responses would let the slowest step set the pace.
	groupRatio = 10
	// maxGroupDelay bounds how long a transaction's step waits for its group to be sent. It is about the time that a
	// full group takes on a busy machine.
	maxGroupDelay = 5 * time.Millisecond
)

// The work on transactions that no client waits for (txn_background.go).
const (
	// maxResolvers bounds the running resolvers, which finish abandoned transactions and take about 2 KiB each. The
	// limit applies separately to resolvers started because a request met a lock, and to resolvers started because a
	// store listed a transaction. Otherwise, listed transactions whose home shard is down could use up the limit, and
	// keep locks from being resolved.
	maxResolvers = 512
	// The router tells a transaction's home shard, which stores the decision, to forget a finished commit. It does so
	// after forgetAfter, or once maxUnforgotten commits are waiting. That is well before the shard would list the
	// commit as abandoned (3 s).
	forgetAfter    = 500 * time.Millisecond
	maxUnforgotten = 4096
	forgetTimeout  = 5 * time.Second
)

// Waits for keys (collection_wait.go).
const (
	// waitTime is how long a store holds a Wait. A store holds a request for at most half of its timeout, so
	// waitTimeout is more than twice as long.
	waitTime    = 20 * time.Second
	waitTimeout = 2*waitTime + 5*time.Second
	// cancelTimeout bounds the request that cancels a Wait. It can be short, because the Wait ends after
	// waitTime anyway.
	cancelTimeout = time.Second

	// Each Wait is charged waitBytes plus the length of its key. maxWaitBytes keeps a router's Waits well below
	// the number of calls and bytes that a store accepts on one stream.
	waitBytes    = 1 << 10
	maxWaitBytes = 16 << 20
)

// Rate and burst of the slow log, in lines.
const (
	slowPerSecond = 5
	slowBurst     = 20
)
