package cluster

import "time"

// These limits apply to calls between different clusters (foreign.go).
const (
	// contactShown is how long a call to or from another cluster stays visible in cluster health. The warning has no
	// gaps, because stores and routers repeat such calls about every 10 s.
	contactShown = 30 * time.Second
	// A contact is a call from a store or router to a driver of a different cluster. The driver remembers up to
	// maxContacts of them for cluster health. maxContactText limits the length of the name and address in each
	// contact. Without these limits, callers could fill the driver's memory.
	maxContacts    = 256
	maxContactText = 300
)

// These limits apply to the instructions for stores (forming.go).
const (
	// maxInstructions bounds the instructions in one response to a store. The rest follow in later responses.
	maxInstructions = 256
)

// These limits apply to the reporting of lost writes (loss.go).
const (
	// LossShown is how long the driver warns that a recovery may have lost writes. The shard's record in etcd keeps a
	// note of the loss for this time.
	LossShown = 24 * time.Hour
	// nearDate must cover the periods that [Dates] protects from wrong clocks, of which LossShown is the longest.
	nearDate = LossShown
	// maxEarlierLosses limits how many past recoveries with possible data loss are listed in a shard's etcd record.
	// The record must stay small, because it is sent with every instruction.
	maxEarlierLosses = 8
)

// These limits decide whether a replica is ready to acknowledge writes (readiness.go).
const (
	// applyWithin is how long a replica may take to apply a committed entry and report that. A slower replica does not
	// count as ready. The driver notices a stuck replica within twice this time plus one report interval.
	applyWithin = 3 * time.Second
)

// These limits apply to the replacement of stores (replace.go).
const (
	// replacementPause is the minimum time between two automatic replacements of stores. Within this time, a second
	// replacement needs an administrator's approval. This guards against a faulty rollout that mounts a wrong volume
	// on one store after another. The rollout may wait for each store to be rebuilt, so the pause is longer than the
	// rebuild of a large store.
	replacementPause = 6 * time.Hour
)

// These limits apply to the lists of routers (routers.go, routers_refused.go).
const (
	// routerSilentAfter is how long a router may go without reporting. After that it counts as missing, even if its
	// stream to the driver is still open.
	routerSilentAfter = 5 * time.Second
	// lostRouterShown is how long a router of the newest feature level stays in the list after its last report.
	lostRouterShown = 24 * time.Hour
	// refusedRouterShown is how long cluster health shows a refusal. A refused router of an older release exits, and
	// Kubernetes waits up to 5 minutes before it starts that router again.
	refusedRouterShown = 6 * time.Minute
	// maxRoster bounds the list of routers, so that its record stays far below etcd's size limit.
	maxRoster = 1024
	// maxUnverifiedRouters bounds the refused callers that have only claimed to be routers, so that they cannot crowd
	// out the others.
	maxUnverifiedRouters = 16
)

// These limits apply to the cluster state that the schedulers see (survey_build.go).
const (
	// settleTime is how long a new leading driver waits for stores that do not report, before it plans without them.
	settleTime = 15 * time.Second
	// A follower counts as caught up if it is at most caughtUpEntries behind the commit index. The margin is needed
	// because a busy shard always has entries in flight.
	caughtUpEntries = 4096
	// stalledAfter is how long a voter may take to sync a new configuration. A store that takes entries needs about a
	// second.
	stalledAfter = 10 * time.Second
)

// These limits apply to a running split (split.go).
const (
	// readyBacklogBytes is how far the children of a split may lag behind the parent, in bytes of writes. The split
	// switches to the children only once every store is within this limit.
	readyBacklogBytes = 1 << 20
	// splitStallTime is how long a split may make no progress before it is given up.
	splitStallTime = 10 * time.Minute
)

// These limits decide whether a split may begin (split_begin.go, split_range.go).
const (
	// MinShardHashes is the minimum width of a shard's hash range. Hashes have 32 bits, so a cluster can have at most
	// 4,096 shards.
	//
	// Page tokens need this width. A token identifies its cluster by picking one hash from the range, and two
	// clusters should rarely pick the same hash.
	MinShardHashes = 1 << 20
	// SplitReplicas is how much of a store's limit on replicas a split uses. The two new shards count as one replica
	// each. So does the buffer for the writes that arrive while the old shard is being copied.
	SplitReplicas = 3
)

// These limits apply to the permission to stop a store (stopping_grant.go).
const (
	// StopGrantTime is how long the permission to stop a store lasts. It may safely expire while that store is still
	// down: a second store gets permission only if every shard keeps a majority without both stores.
	StopGrantTime = 5 * time.Minute
)

// These limits decide when a store counts as slow or flapping (storehealth.go).
const (
	// A store is flapping if it connects flapArrivals times within flapTime. The schedulers then avoid it until it
	// has stayed connected for flapTime.
	flapArrivals = 3
	flapTime     = time.Minute
	// unresponsiveAfter is how long a store may be silent before it counts as unresponsive: twice the report
	// interval. By then it has lost its leaderships, as if it had disconnected. So its next report counts as a
	// reconnect, even if its stream stayed open.
	unresponsiveAfter = 2 * time.Second
	// A store's write latency is too high if it exceeds both 20 ms and 5 times the median of all stores. After 10 s
	// of such latency, the store counts as slow. After 10 s of normal latency, it counts as normal again.
	slowest   = 20 * time.Millisecond
	slowTimes = 5
	slowAfter = 10 * time.Second
)

// These are the default settings of a View (view.go).
const (
	// By default, a silent store counts as disconnected after the first duration, and as down after the second.
	// DefaultReplicas is the number of voters per shard. placement.Rules has the same defaults.
	DefaultDisconnectedAfter = 5 * time.Second
	DefaultDownAfter         = 5 * time.Minute
	DefaultReplicas          = 3
)

// These limits decide when a store counts as lagging (catchup.go).
const (
	// maxApplyDelay is how long a replica may take to apply a committed entry before its store counts as lagging.
	// Followers usually take 100 ms.
	maxApplyDelay = 500 * time.Millisecond
	// A voter is lagging if it is more than maxMissedEntries behind the commit index in the leader's previous report.
	// The margin is needed because that report may be very recent, so even a healthy voter can be slightly behind.
	maxMissedEntries = 64
	// catchUpSettles is how long a store counts as lagging after each report that says so. Without this delay, the
	// store would seem to have caught up between two reports.
	catchUpSettles = 3 * time.Second
)

// These limits apply to the verification that a shard's replicas have the same data.
const (
	// DefaultVerifyInterval is the default of verify.interval, which says how often a shard's replicas are compared.
	DefaultVerifyInterval = 24 * time.Hour
	// verifyRetryAfter is the time until a shard is verified again, if its last verification did not find all
	// replicas good.
	verifyRetryAfter = time.Hour
	// A verification compares a shard's replicas 32 MiB at a time, by hashing 64 parts of 512 KiB. If the hashes of a
	// part differ, that part is subdivided and compared again. Four such subdivisions are enough to find the
	// differing records.
	verifyParts     = 64
	verifyPartBytes = 512 << 10
	// These constants limit verification to 2 % of one core. A store rests after each key range that it has verified,
	// for
	//
	//	verifyRestFactor * (time spent on the range + verifyRoundCost)
	//
	// verifyRoundCost stands for the overhead of the log entry and the reports. maxVerifyRest caps the result, in
	// case a hung disk has inflated the time spent.
	verifyRestFactor = 50
	verifyRoundCost  = 2 * time.Millisecond
	maxVerifyRest    = 10 * time.Minute
	// verifyReadTimeout is how long a replica may take to read one key range for a verification. It is long because
	// the disk may be slow, and the replica also checks every SST file that begins in the range.
	verifyReadTimeout = 2 * time.Minute
	// verifyAttempts is how many times a verification asks a silent replica before it goes on without that replica.
	verifyAttempts = 3
	// verifyRequestLife is how long an administrator's request to verify a shard stays in force unless it is
	// repeated.
	verifyRequestLife = 10 * time.Second
	maxDifferingKeys  = 5
)

// These limits apply when a replica lacks the disk space for a snapshot (room.go).
const (
	// A replica may have to delete its data to make room for a snapshot. The driver first verifies that enough other
	// replicas have intact data. If that verification fails, it is repeated after roomVerifyAgainAfter.
	roomVerifyAgainAfter = time.Minute
)

// These limits apply when the driver refuses a process as a suspected clone of a store (oldcopy_witness.go).
const (
	// conflictShown is how long cluster health shows that the driver has refused a suspected clone of a store. The
	// clone retries more often than this, so the issue stays visible until the clone is stopped.
	conflictShown = 10 * time.Second
	maxConflicts  = 64
)

// sameSizeRatio is the factor by which a disk may differ from the unit and still count as equal to it (weights.go).
// It covers 960 GB beside 1,000 GB, also if one file system reserves 5 % of its blocks.
const sameSizeRatio = 1.1

// EstimateLife is how long after its last progress a move or a split still has an estimate of its remaining time.
const EstimateLife = 10 * time.Second
