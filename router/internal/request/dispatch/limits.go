package dispatch

import "time"

// maxRetryTime caps every deadline, because shards remember the result of a session's write
// only this long.
const maxRetryTime = 10 * time.Minute

// opBytes is about what each operation of a batch or transaction takes beside its encoded size.
const opBytes = 256

// How long a rejected client should wait.
const (
	retryMS = 10
	// SlowRetryMS is for a limit that frees up only as fast as a slow store or client.
	SlowRetryMS  = 50
	largeRetryMS = 1000
)

// Large values and writes (largevalues.go, largewrites.go).
const (
	// LargeValueBytes is the largest value that needs no reservation.
	LargeValueBytes = 256 << 10
	// maxLargeBytes bounds the reservations. It is enough to fill the network and small enough to
	// stay in caches.
	maxLargeBytes = 16 << 20
	// With up to fewRequests in flight, no get needs a reservation.
	fewRequests = 32
)

// Gets that share a Fetch (sharedfetch.go).
const (
	// Gets share only while minSharedGets requests are in flight for each shard. With 8, sharing saves nothing.
	minSharedGets = 10
	// maxSharedGets is small because one reader of the store serves a Fetch. Keys on disk need many readers.
	maxSharedGets = 16
	// sharedFetchTime bounds how long one key delays the others. A get must have minTimeToShare, so that
	// it can afford that.
	sharedFetchTime = 100 * time.Millisecond
	minTimeToShare  = 10 * sharedFetchTime
	// sharingPause follows a Fetch that has failed.
	sharingPause = 5 * time.Second
)

// writeWindowBytes of large writes may be in flight for each store of the cluster. More add no
// throughput: they overflow the stores' queues and logs, and delay small requests.
const writeWindowBytes = 3 << 20

// MaxResponseBytes bounds the values in the response to a batch. It leaves room in a message of
// 16 MiB for one more record.
const MaxResponseBytes = 11 << 20

// Costly writes (throttle.go).
const (
	// A window has room for windowWork of writes like its last one.
	firstWindow, windowWork = 2, 4 << 20
	// maxTimePerWork bounds the time that a write counts, which an election may have lengthened.
	maxTimePerWork = 60 * time.Nanosecond

	// A lane stays taken for a multiple of a write's duration, but for at most maxTaken. That of a shard
	// rises by one for each factorStep, because a longer write delays the shard's other requests more.
	minFactor, maxShardFactor = 2, 8
	factorStep                = 20 * time.Millisecond
	maxTaken                  = 4 * time.Second
	// maxFurtherWait bounds the wait of a write whose user has another one waiting.
	maxFurtherWait = time.Second

	// maxRemembered bounds costs, and the lanes that are free.
	maxRemembered = 4096
)

// replicasPerShard is the usual number of stores that a write occupies.
const replicasPerShard = 3

// Groups of steps (txn_groups.go).
const (
	// minGrouped is the number of concurrent transactions from which steps wait. Fewer would seldom
	// share a log entry.
	minGrouped = 16
	// maxGroup bounds a group, so that under more load the router works on one while stores work on another.
	maxGroup = 64
	// A group leaves once it has this many times as many transactions as are still unanswered. The rest
	// would otherwise let the slowest step set the pace.
	groupRatio = 10
	// maxGroupDelay is about what a full group takes on a busy machine.
	maxGroupDelay = 5 * time.Millisecond
)

// The work on transactions that no client waits for (txn_background.go).
const (
	// maxResolvers bounds those for locks, and separately those for lists: transactions whose home is
	// down must not keep a lock from being resolved. Each takes about 2 KiB.
	maxResolvers = 512
	// Commits are forgotten after forgetAfter, well before their homes list them as abandoned (3 s),
	// or once maxUnforgotten are waiting.
	forgetAfter    = 500 * time.Millisecond
	maxUnforgotten = 4096
	forgetTimeout  = 5 * time.Second
)

// Waits for keys (collection_wait.go).
const (
	// waitTime is how long a store holds a Wait. It holds none beyond half of its timeout.
	waitTime    = 20 * time.Second
	waitTimeout = 2*waitTime + 5*time.Second
	// cancelTimeout is short, because a Wait that is not canceled only lasts its time.
	cancelTimeout = time.Second

	// Each Wait counts as waitBytes and its key. maxWaitBytes keeps those of a router well below the
	// calls and the bytes that a store accepts on one stream.
	waitBytes    = 1 << 10
	maxWaitBytes = 16 << 20
)

// Rate and burst of the slow log, in lines.
const (
	slowPerSecond = 5
	slowBurst     = 20
)
