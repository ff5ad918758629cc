package optimistic

import (
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/scheduler"
	"github.com/miruvor/miruvor/shard/command"
)

// These limits apply to the goroutines that serve queues (runner.go).
const (
	// maxRoundJobs is the maximum number of jobs in one round.
	maxRoundJobs = 256
	// idleTime is how long a goroutine that has emptied its queue waits for another queue before it exits. Goroutines
	// are reused because a new one must grow its stack. That growth would take a sixth of the router's CPU time per
	// script.
	idleTime = 50 * time.Millisecond
)

// maxLeadingKeys is how many of a job's declared keys are prefetched, and are used to choose the job's queue. It
// limits the overhead of a job that declares many keys.
const maxLeadingKeys = 64

// MaxKeys is the maximum number of keys in a job or any other Redis transaction (X16). As an exception, a job in a
// one-shard namespace may have more. Such a job is called wide (wide.go).
const MaxKeys = command.MaxTxnKeys

// These limits bound the size of a commit (size.go).
const (
	// MaxCommitBytes bounds the total size of the keys, values and ops of a commit.
	MaxCommitBytes = command.MaxBatchBytes - 256<<10
	// framingBytes is the maximum encoding overhead that one key adds to a commit request, for its version check and
	// its write together.
	framingBytes = 64
)

var (
	// smallTx is the size limit of a commit that is sent as a single-shard Txn (T1). It allows 500 keys, each with
	// one version check and one write. All commits have this limit while the cluster's feature level is too low for
	// cross-shard transactions (fallback.go).
	smallTx = limit{500, 1000}
	// sharedTx limits the keys and operations of a commit that several jobs share. 2000 keys are enough for a few
	// hundred script calls of a task queue such as BullMQ.
	sharedTx = limit{2000, command.MaxTxnOps}
	// largeTx limits the keys and operations of a round's first job. It is higher than sharedTx, the limit for the
	// later jobs. A later job that does not fit is postponed, and becomes the first job of the next round.
	largeTx = limit{MaxKeys, command.MaxTxnOps}
)

// These limits apply to jobs with many keys. Beyond pagesAfterKeys keys, a job reads by range scans
// (readahead_pages.go). Beyond MaxKeys keys, the job is called wide, and its commit checks key ranges for changes
// instead of single keys (wide.go).
const (
	// MaxWideKeys is the maximum number of keys for a job in a one-shard namespace, where a job may exceed MaxKeys.
	// Keys that the job only reads and finds absent do not count.
	MaxWideKeys = 128 << 10
	// WideTimes multiplies the timeout of a wide job (one with more than MaxKeys keys). The factor gives a job enough
	// time to use MaxWideKeys keys.
	WideTimes = 6
	// After a job has used pagesAfterKeys keys, it reads whole ranges of keys (pages) to save round trips. An
	// ordinary script never reaches this number. Yet reading this many keys one by one takes only a small part of a
	// job's timeout.
	pagesAfterKeys = 256
	// pagesShare limits the memory for the results of a job's range scans (pages) to 1/pagesShare of the memory
	// budget. Jobs with more than MaxKeys keys are exempt (wide.go).
	pagesShare = 8
)

// A commit can ask the shard to return the current records in case of a conflict, so that the next attempt need not
// read them again. It does so only within these limits. The commit's result must stay small, because the shard saves
// it to answer a retried request (T4).
const (
	// A commit can ask the shard to return its keys' current records after a conflict, which saves the retry a read.
	// It asks only if it checks at most maxRereadKeys keys.
	maxRereadKeys = 16
	// A commit can ask the shard to return its keys' current records after a conflict. It asks only if the round has
	// read at most maxRereadBytes in total, so that the response stays small.
	maxRereadBytes = 16 << 10
)

// These durations limit how long a round runs jobs before it sends its commit (round.go).
const (
	// maxRunTime is how long a round keeps starting jobs. After that it commits the finished jobs, and leaves the
	// rest to the next round. So slow jobs do not hold up the commit of earlier ones.
	//
	// The limit also helps if a shard is unavailable. The first read that times out uses up the limit, and so ends
	// the round. The next round prefetches the keys of all remaining jobs at once. Those jobs then share one timeout
	// instead of waiting for one each.
	maxRunTime = 20 * time.Millisecond
	// A round may start jobs only for a limited time, maxRunTime. Each job that succeeds extends that time by
	// runTimePerJob, so a series of quick jobs stays in one round. A second round would need its own commit, and a
	// commit over several shards takes longer than runTimePerJob.
	runTimePerJob = 2 * time.Millisecond
	// A round may start jobs only for a limited time, maxRunTime. Waiting for reads does not count towards that time,
	// up to a total of maxUncountedWait. The first jobs often fetch data that the later jobs need too. If their
	// waiting ended the round, the next round would have to fetch the same data again.
	maxUncountedWait = 100 * time.Millisecond
)

// These limits apply to the deadlines of jobs (deadline.go).
const (
	// marginShare reserves the last 1/marginShare of a job's time for its commit. With less time, a commit would
	// often time out and leave its outcome unknown.
	marginShare = 20
	// A job gets extra time to make up for conflicts and claims. contestedTimes limits its total time to three times
	// its timeout. A timeout is longer than a script may run, so even the slowest script has time for five runs.
	contestedTimes = 3
	// minRefund is the smallest deadline extension (refund) that a round gives its jobs for time lost to conflicts or
	// claims. A smaller one is not worth updating every job in the queue.
	minRefund = 10 * time.Millisecond
	// A job whose client has disconnected is dropped once it has waited for longer than abandonAfter. It is not
	// dropped at once, because some clients close or half-close the connection right after sending a script.
	abandonAfter = time.Second
)

// fetchWindow is the most reads that a round has in flight. Memory for a response is reserved only when it arrives,
// so unlimited reads could exceed the router's memory budget.
const fetchWindow = 64

// slowRead is the time after which a read counts as slow. A round stops waiting for a slow prefetch of data that
// might not be needed. A job that waits for a slow read may be aborted and run again later. The value is far above
// the latency of a healthy shard, and far below a read's timeout.
const slowRead = 100 * time.Millisecond

// validateEvery is how often a long-running job is checked for stale reads. Most jobs finish long before the first
// check, and so pay nothing for it.
const validateEvery = 50 * time.Millisecond

// maxTimesParked limits how often a job is parked because a shard has no leader. A parked job resumes when a test
// read from the shard succeeds. Without the limit, a shard that serves reads but refuses commits would make the job
// park and resume over and over.
const maxTimesParked = 8

// confineTime is how long a router stops using a feature, such as cross-shard transactions, after a shard has refused
// it as unsupported. The router then tries again, and so notices if the feature level has been raised.
const confineTime = time.Second

// These limits apply to a round that keeps conflicting. The round first announces a claim (claims*.go). If that does
// not help, it backs off: it ends, and its jobs try again later (backoff.go).
const (
	// claimAfter is the number of conflicts after which a round announces a claim.
	claimAfter = 2
	// claimedAttempts is how many attempts a round makes under a claim. The first can still conflict with writes that
	// were already in flight.
	claimedAttempts = 2
	// backOffAfter is the number of conflicts after which a round normally gives up, and leaves its jobs to later
	// rounds. If an attempt has read keys that the round had not claimed, the round claims them and gets more
	// attempts. maxConflicts is the hard limit.
	backOffAfter = claimAfter + claimedAttempts
	// maxConflicts is the number of conflicts after which a round always gives up. Most rounds give up earlier, after
	// backOffAfter conflicts. A round continues beyond that only if its attempts keep reading keys that it has not
	// claimed yet.
	maxConflicts = 2 * backOffAfter
	// slowAttemptShare defines a slow round: one of its attempts took more than Config.RetryTime/slowAttemptShare. A
	// slow round has time for only a few attempts, so it announces a claim after its first conflict.
	slowAttemptShare = 5
	// claimShare is the divisor that gives a claim's minimum lifetime. After each announcement, a claim lasts for at
	// least 1/20 of Config.RetryTime.
	claimShare = 20
	// longestClaimShare sets the maximum lifetime of a claim that is not renewed: Config.RetryTime/longestClaimShare.
	// If a router crashes, its claims block writers for at most that long.
	longestClaimShare = 2
	// drainShare sets a pause of Config.RetryTime/drainShare between announcing a claim and the next attempt. The
	// pause lets writes that were already in flight finish before the round reads. Only rounds with slow attempts
	// pause (round.isSlow).
	drainShare = 50
	// claimWaitPercent limits how long a job waits for other rounds' claims. It is a percentage of the job's timeout
	// or of Runner.defaultTimeout, whichever is shorter.
	//
	// The wait is long enough for the other round to finish the slowest permitted script. It still leaves an ordinary
	// command time to try another strategy.
	claimWaitPercent = 75
	// refreshShare makes a round announce its claim again after 1/refreshShare of the claim's duration.
	refreshShare = 3
	// A write outside a job waits briefly if a round has claimed its partition hash (Runner.Yield). The wait is at
	// most Config.RetryTime divided by yieldShare. It is short because a write that only shares the hash rarely
	// conflicts with the round.
	yieldShare = 100
	// maxClaimHashes is the most partition hashes that one claim can cover. It is enough for a full round of jobs
	// with a few keys each.
	maxClaimHashes = 4 * maxRoundJobs
	// maxClaimKeys is the maximum number of keys in one claim. It is twice MaxKeys, because a claim accumulates the
	// keys of all attempts of a round, and each attempt may use different keys.
	maxClaimKeys = 2 * MaxKeys
	// maxClaims is the maximum number of claims that a router tracks at a time. The router ignores further claims.
	maxClaims = scheduler.MaxJobs
	// maxClaimed limits the total number of partition hashes in all claims that a router records. The total number of
	// claimed keys has the same limit.
	maxClaimed = 1 << 18
)

// These limits apply to prefetching and caching the data that jobs will probably read (readahead_*.go). Package
// readahead has further limits.
const (
	// maxPredictions limits prefetching. After one call of a script has run, a round may guess and prefetch the keys
	// of that script's queued calls. It does so for at most this many scripts per attempt.
	maxPredictions = 8
	// After one call of a script has run, a round guesses which keys the script's queued calls will read.
	// maxPrefetchedReads limits how many of those keys it prefetches, per script and attempt.
	maxPrefetchedReads = 1024
	// sweepShare limits prefetching for a script that loops over a collection. The prefetching stops once the
	// attempt's data takes 1/sweepShare of the router's memory budget.
	sweepShare = 8
	// maxRequestedVersions limits how many new versions a commit asks the shard to return. The router needs those
	// versions to cache the keys that it has written. The shard saves each commit's result to answer retries (T4), so
	// the result must stay small.
	maxRequestedVersions = 1024
)

// These constants are used to count a job's work in the stores against its user's quota (charge.go). Work is measured
// in bytes processed (C11).
const (
	// A user's quota is charged for the bytes that the stores process for a job. The charges are made in whole
	// multiples of chargedWork. A store needs about a millisecond for that many bytes.
	chargedWork = scheduler.MinChargedWork
	// readWork is the fixed amount that each read is charged against the user's quota, on top of its size. The unit
	// is bytes processed. The amount corresponds to about 20 microseconds in a store.
	readWork = 1 << 10
)

// These sizes estimate the memory that a Tx needs for an item, in addition to the item's data.
const (
	// readOverhead is the memory that each record from a shard takes in addition to its data.
	readOverhead = 256
	// entryOverhead is the fixed memory cost of each key that a job has used, in the Tx and in the commit request
	// together.
	entryOverhead = 512
	// nodeOverhead is the fixed memory cost of each node of the B+tree that stores a collection.
	nodeOverhead = 128
	// opOverhead is the fixed memory cost of each op on a collection, in the Tx and in the commit request together.
	opOverhead = 256
)

// Later rounds reuse the maps of a Tx, unless a map has ever held more than maxReusedKeys keys. A Go map holds this
// many keys before it first has to grow.
const maxReusedKeys = 8
