package cluster

import "time"

// For foreign.go.
const (
	// contactShown is how long cluster health reports a call to or from another cluster. Stores and routers repeat
	// such calls about every 10 s.
	contactShown = 30 * time.Second
	// maxContacts and maxContactText bound the number and the text size of the recorded calls between clusters, so
	// that callers cannot fill the driver's memory.
	maxContacts    = 256
	maxContactText = 300
)

// For forming.go.
const (
	// maxInstructions bounds the instructions in one response to a store. The rest follow in later responses.
	maxInstructions = 256
)

// For loss.go.
const (
	// LossShown is how long a recovery that may have lost writes is reported, and kept in the shard's record.
	LossShown = 24 * time.Hour
	// maxEarlierLosses bounds the notes of possibly lost writes in a shard's record. The record must stay small,
	// because every instruction carries it.
	maxEarlierLosses = 8
)

// For readiness.go.
const (
	// applyWithin is how long a ready replica may take to apply a committed entry and report it. A stuck replica is
	// noticed within twice this time plus one report interval.
	applyWithin = 3 * time.Second
)

// For replace.go.
const (
	// replacementPause is the time after a store's replacement during which a further replacement needs an
	// administrator's approval. It guards against an administrator who mounts wrong volumes on one store after
	// another, waiting for each rebuild. So it is longer than the rebuild of a large store.
	replacementPause = 6 * time.Hour
)

// For routers.go.
const (
	// routerSilentAfter is how long after its last report an attached router still counts as present.
	routerSilentAfter = 5 * time.Second
	// lostRouterShown is how long a router that has stopped reporting stays in the list of routers.
	lostRouterShown = 24 * time.Hour
	// maxRoster bounds the list of routers, so that its record stays far below etcd's size limit.
	maxRoster = 1024
)

// For snapshot_build.go.
const (
	// settleTime is how long a new leading driver waits for stores that do not report, before it plans without them.
	settleTime = 15 * time.Second
	// caughtUpEntries is how far a follower may lag the commit index and count as caught up. It
	// allows for entries in flight under load.
	caughtUpEntries = 4096
)

// For split.go.
const (
	// readyBacklogBytes bounds the parent's writes that a store has yet to apply to the children when a split becomes ready.
	readyBacklogBytes = 1 << 20
	// splitStallTime is how long a split may make no progress before it is given up.
	splitStallTime = 10 * time.Minute
)

// For split_begin.go and split_range.go.
const (
	// MinShardHashes is the smallest number of hashes in a shard's range. Page tokens rely on this minimum, and it
	// limits a cluster to 4,096 shards.
	MinShardHashes = 1 << 20
	// SplitReplicas is how many of a store's replica slots a split takes: one for each child, and one for the
	// parent's writes during the copy.
	SplitReplicas = 3
)

// For stopping_grant.go.
const (
	// StopGrantTime is how long the permission to stop a store lasts. It need not cover a long maintenance: once the
	// store has stopped, the count of running voters prevents further stops that would harm its shards.
	StopGrantTime = 5 * time.Minute
)

// For storehealth.go.
const (
	// A store that has connected flapArrivals times within flapTime counts as unsteady, until it has been stable for
	// flapTime.
	flapArrivals = 3
	flapTime     = time.Minute
	// A store that was silent for unresponsiveAfter, twice the report interval, counts as having reconnected. Such a
	// store has lost its leaderships, even if its stream stayed open.
	unresponsiveAfter = 2 * time.Second
	// A store's writes lag if their latency exceeds both the constant slowest and slowTimes times the median of all
	// stores. The store counts as slow once its writes have lagged for slowAfter. It counts as normal again after the
	// same time without lag.
	slowest   = 20 * time.Millisecond
	slowTimes = 5
	slowAfter = 10 * time.Second
)

// For view.go.
const (
	// Defaults of the settings that both the view and placement.Rules use. Rules explains them.
	DefaultDisconnectedAfter = 5 * time.Second
	DefaultDownAfter         = 5 * time.Minute
	DefaultReplicas          = 3
)

// For catchup.go.
const (
	// A replica has a backlog if a committed entry is not applied after maxApplyDelay. Followers usually take 100 ms.
	maxApplyDelay = 500 * time.Millisecond
	// maxMissedEntries is how far a voter may be behind the commit index of its leader's previous report without
	// counting as lagging. Some entries may still be in flight, because two reports can follow each other closely.
	maxMissedEntries = 64
	// catchUpSettles is how long a store counts as catching up after it was last seen lagging. It bridges the gaps
	// between reports.
	catchUpSettles = 3 * time.Second
)

// The verification of replicas.
const (
	// DefaultVerifyInterval is the default of the setting verify.interval.
	DefaultVerifyInterval = 24 * time.Hour
	// verifyRetryAfter is the time until a shard is verified again, if its last verification did not find all
	// replicas good.
	verifyRetryAfter = time.Hour
	// One round of a verification compares 32 MiB, divided into 64 parts. If a part differs, four more rounds narrow
	// the difference down to single records.
	verifyParts     = 64
	verifyPartBytes = 512 << 10
	// After a round, a store pauses for verifyRestFactor times the round's duration, so verification takes 2 % of
	// one core. verifyRoundCost is added to that duration for the log entry and the reports. maxVerifyRest bounds
	// the pause after a round in which the disk hung.
	verifyRestFactor = 50
	verifyRoundCost  = 2 * time.Millisecond
	maxVerifyRest    = 10 * time.Minute
	// verifyReadTimeout is how long a replica may take for one range of a verification. It is long enough for a slow
	// disk to read the range, and the table files that begin in that range.
	verifyReadTimeout = 2 * time.Minute
	// verifyAttempts is the number of attempts after which a verification goes on without a replica that does not
	// answer.
	verifyAttempts = 3
	// verifyRequestLife is how long an administrator's request lasts unless it is repeated.
	verifyRequestLife = 10 * time.Second
	maxDifferingKeys  = 5
)

// For room.go.
const (
	// roomVerifyAgainAfter is the time until a shard is verified again for a replica that lacks disk space, if the
	// last pass found too few good copies.
	roomVerifyAgainAfter = time.Minute
)

// For oldcopy_witness.go.
const (
	// conflictShown is how long health reports a refused store. It spans several of the store's attempts.
	conflictShown = 10 * time.Second
	maxConflicts  = 64
)
