package optimistic

import (
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/scheduler"
	"github.com/miruvor/miruvor/shard/command"
)

// These limits apply to the goroutines that serve queues (runner.go).
const (
	// maxRoundJobs bounds the jobs of one round.
	maxRoundJobs = 256
	// idleTime is how long a goroutine whose queue is empty waits for another queue before it exits. Reusing it
	// avoids growing the stack of a new goroutine, which would take a sixth of the router's CPU time per script.
	idleTime = 50 * time.Millisecond
)

// maxLeadingKeys is how many of a job's declared keys choose its queue and are read before it runs.
const maxLeadingKeys = 64

// MaxKeys bounds the keys of an ordinary job, and of any other Redis transaction (X16). Only a job in a one-shard
// namespace may have more keys, and is then called wide (wide.go).
const MaxKeys = command.MaxTxnKeys

// These limits bound the size of a commit (size.go).
const (
	// MaxCommitBytes bounds the total size of the keys, values and ops of a commit.
	MaxCommitBytes = command.MaxBatchBytes - 256<<10
	// framingBytes is the most that a key's comparison and write take in a message, in addition to their data.
	framingBytes = 64
)

var (
	// smallTx is the limit of a round that a low feature level restricts to one hash (fallback.go). Its commit fits
	// into an ordinary Txn (T1), with a comparison and a write for each key.
	smallTx = limit{500, 1000}
	// sharedTx is the size up to which further jobs may join the first job of a commit. It is enough for a few
	// hundred calls of a task queue's scripts.
	sharedTx = limit{2000, command.MaxTxnOps}
	// largeTx is the limit on keys and operations for the first job of a round.
	largeTx = limit{MaxKeys, command.MaxTxnOps}
)

// These limits apply to wide jobs, which have too many keys to compare one by one, and to reading keys by range scans
// (wide.go, readahead_pages.go).
const (
	// MaxWideKeys bounds the keys of a wide job, which is a job with more than MaxKeys keys in a one-shard namespace.
	// Absent keys that the job only reads do not count.
	MaxWideKeys = 128 << 10
	// WideTimes multiplies the timeout of a wide job (one with more than MaxKeys keys). The factor gives a job enough
	// time to use MaxWideKeys keys.
	WideTimes = 6
	// pagesAfterKeys is the number of keys after which a job switches from single reads to range scans. An ordinary
	// script uses far fewer keys, and a run has time for far more single reads.
	pagesAfterKeys = 256
	// pagesShare limits the scan results that a job holds to 1/pagesShare of the memory budget. Jobs with more than
	// MaxKeys keys are exempt (wide.go).
	pagesShare = 8
)

// A commit that compares only a few small records also asks for their new values in case a comparison fails. That
// saves the next attempt a round trip. These limits keep the commit's result small enough for the shard to store it
// for retries (T4).
const (
	// maxRereadKeys bounds the records that a failed commit returns.
	maxRereadKeys = 16
	// maxRereadBytes bounds the total size of the records that a failed commit returns, as measured when the round
	// read them.
	maxRereadBytes = 16 << 10
)

// These times decide when a round stops running further jobs and commits (round.go).
const (
	// maxRunTime is how long a round runs jobs, so that slow jobs do not delay the commit of earlier jobs. A read
	// that times out uses up this time, so the remaining jobs move to the next round. That round reads all their keys
	// in one step, so they fail together instead of each waiting for a timeout.
	maxRunTime = 20 * time.Millisecond
	// runTimePerJob extends maxRunTime for each job that has run. A further commit over several shards would take
	// longer than runTimePerJob, so many quick jobs are better off in one round.
	runTimePerJob = 2 * time.Millisecond
	// maxUncountedWait is how long a round may wait for reads before the waiting counts toward maxRunTime. The first
	// jobs of a round read data that its later jobs need too. If the round ended early, the next round would have to
	// read that data again.
	maxUncountedWait = 100 * time.Millisecond
)

// These limits apply to the deadlines of jobs (deadline.go).
const (
	// marginShare reserves the last 1/marginShare of a job's time for its commit. A commit that started later
	// would often end with an unknown outcome.
	marginShare = 20
	// contestedTimes is the largest factor by which a job's timeout can grow to make up for conflicts and claims. It
	// allows five runs of the longest script.
	contestedTimes = 3
	// minRefund is the shortest loss of time for which the deadlines of jobs are extended. Extending them costs a
	// pass over the queue.
	minRefund = 10 * time.Millisecond
	// abandonAfter is how long a job stays in its queue although its client has left. Some clients send a script
	// and close the connection at once, or close only their sending side.
	abandonAfter = time.Second
)

// fetchWindow bounds the reads that a round has in flight. A bound is needed because the memory budget is charged
// only when a response arrives.
const fetchWindow = 64

// slowRead is the time after which a read counts as slow. A round then gives up reading ahead. It may also abort the
// run of a job that waits for the read, and run that job again later. The value is far above the latency of a healthy
// shard, and far below a read's timeout.
const slowRead = 100 * time.Millisecond

// validateEvery is the interval at which the reads of a running job are validated. An ordinary run ends long
// before that, and so sends no request for it.
const validateEvery = 50 * time.Millisecond

// maxTimesParked bounds how often a job is parked because a shard has no leader. A parked job resumes when a test
// read from the shard succeeds, but a shard might serve that read and still refuse each commit.
const maxTimesParked = 8

// confineTime is how long a router avoids a feature after a shard has refused it. It is thus also how soon the
// router notices that the feature level has been raised.
const confineTime = time.Second

// These limits apply to claims and to backing off (claims*.go, backoff.go).
const (
	// claimAfter is the number of conflicts after which a round announces a claim.
	claimAfter = 2
	// claimedAttempts is how many attempts a round makes under a claim. The first can still conflict with writes that
	// were already in flight.
	claimedAttempts = 2
	// backOffAfter is the number of conflicts after which a round backs off. A round gets further attempts if it has
	// read keys that its claim did not cover.
	backOffAfter = claimAfter + claimedAttempts
	// maxConflicts is the number of conflicts after which a round backs off even if each attempt reads new keys.
	maxConflicts = 2 * backOffAfter
	// slowAttemptShare makes a round claim at its first conflict if an attempt took more than 1/slowAttemptShare of
	// Config.RetryTime, because it has time for only a few attempts.
	slowAttemptShare = 5
	// claimShare makes each announcement of a claim last for at least 1/claimShare of Config.RetryTime.
	claimShare = 20
	// longestClaimShare limits an announcement to 1/longestClaimShare of Config.RetryTime. The claim of a crashed router
	// stops writers for that long.
	longestClaimShare = 2
	// drainShare makes a slow round pause for 1/drainShare of Config.RetryTime before an attempt under its claim, so that
	// the writes in flight arrive before its reads.
	drainShare = 50
	// claimWaitPercent limits a wait for other rounds' claims to this percentage of the job's timeout or of the
	// default timeout, whichever is shorter. Such a wait outlasts a run of the longest script, and leaves a plain
	// command the time to fall back to another strategy.
	claimWaitPercent = 75
	// refreshShare makes a round announce its claim again after 1/refreshShare of the claim's duration.
	refreshShare = 3
	// yieldShare limits a plain write's wait to 1/yieldShare of Config.RetryTime if a claim covers the write's hash
	// but not its key. Such a write rarely causes a conflict.
	yieldShare = 100
	// maxClaimHashes bounds the hashes of one claim. It is enough for a full round of jobs with a few keys each.
	maxClaimHashes = 4 * maxRoundJobs
	// maxClaimKeys bounds the keys of one claim. It is more than one attempt may use, because a round's attempts may
	// use different keys.
	maxClaimKeys = 2 * MaxKeys
	// maxClaims bounds the claims that a router records. The router ignores further claims.
	maxClaims = scheduler.MaxJobs
	// maxClaimed bounds the total number of hashes in all claims that a router records. The same bound applies to
	// their keys.
	maxClaimed = 1 << 18
)

// These limits apply to reading ahead (readahead_*.go). Package readahead has further ones.
const (
	// maxPredictions bounds for how many different scripts one attempt predicts and prefetches keys.
	maxPredictions = 8
	// maxPrefetchedReads bounds the predicted keys that an attempt prefetches for the calls of one script.
	maxPrefetchedReads = 1024
	// sweepShare stops reading ahead in collections when the records and nodes of an attempt take 1/sweepShare of the
	// memory budget.
	sweepShare = 8
	// maxRequestedVersions bounds the versions that a commit returns for the cache, so that the shard can keep the
	// commit's result for retries (T4).
	maxRequestedVersions = 1024
)

// These amounts of work (C11) decide what a job is charged (charge.go).
const (
	// chargedWork is the unit in which a job is charged for work in the stores. A store needs about a millisecond for
	// one unit.
	chargedWork = scheduler.MinChargedWork
	// readWork is the least work that a read causes in a store, about 20 microseconds.
	readWork = 1 << 10
)

// These sizes estimate the memory that a Tx needs for an item, in addition to the item's data.
const (
	// readOverhead is the memory for a record that was read.
	readOverhead = 256
	// entryOverhead is the memory for a key that a job has used, including its part of the commit.
	entryOverhead = 512
	// nodeOverhead is the memory for a tree node of a collection.
	nodeOverhead = 128
	// opOverhead is the memory for an op on a collection, including its part of the commit.
	opOverhead = 256
)

// maxReusedKeys is the most keys that the maps of a Tx may have held if they are to be reused by another round.
// That many fit into a Go map of the smallest size.
const maxReusedKeys = 8
