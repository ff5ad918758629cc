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
	// Gets share a Fetch only while the router has at least minSharedGets requests in flight for each shard. At
	// 8 requests per shard, sharing saved nothing.
	minSharedGets = 10
	// maxSharedGets is small because one reader of the store serves a Fetch. Keys on disk need many readers.
	maxSharedGets = 16
	// sharedFetchTime is the timeout of a shared Fetch, and so bounds how long one slow key delays the others. A
	// get shares only if its own timeout is at least minTimeToShare.
	sharedFetchTime = 100 * time.Millisecond
	minTimeToShare  = 10 * sharedFetchTime
	// sharingPause is how long gets are sent singly after a shared Fetch has failed.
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
	// A subject's window starts at firstWindow writes. It grows until that many writes, each as expensive as the
	// last one, add up to windowWork.
	firstWindow, windowWork = 2, 4 << 20
	// maxTimePerWork caps the measured duration of a write for each unit of its work, because an election may
	// have delayed the write.
	maxTimePerWork = 60 * time.Nanosecond

	// A costly write occupies a lane for minFactor times its duration, but for at most maxTaken. In a shard's
	// lane the factor is the duration divided by factorStep, between minFactor and maxShardFactor, because a
	// longer write delays the shard's other requests more.
	minFactor, maxShardFactor = 2, 8
	factorStep                = 20 * time.Millisecond
	maxTaken                  = 4 * time.Second
	// maxFurtherWait bounds the wait of a write whose user has another one waiting.
	maxFurtherWait = time.Second

	// maxRemembered bounds the entries of throttle.costs. Beyond it, the throttle also forgets the lanes that
	// are free.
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
	// A group is sent once its transactions outnumber those with unanswered steps by groupRatio. Waiting for all
	// responses would let the slowest step set the pace.
	groupRatio = 10
	// maxGroupDelay is about what a full group takes on a busy machine.
	maxGroupDelay = 5 * time.Millisecond
)

// The work on transactions that no client waits for (txn_background.go).
const (
	// maxResolvers bounds the running resolvers, each of which takes about 2 KiB. Those for locks that requests
	// have met and those for transactions that stores have listed are counted separately. Otherwise listed
	// transactions whose home shard is down could keep a lock from being resolved.
	maxResolvers = 512
	// The router tells home shards to forget finished commits after forgetAfter, or once maxUnforgotten are
	// waiting. That is well before the shards would list them as abandoned (3 s).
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
