package optimistic

import (
	"time"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/router/internal/redis/scheduler"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write/layout"
)

// These limits apply to the goroutines that serve queues (runner.go).
const (
	maxRoundJobs = 256
	// idleTime is how long an idle goroutine waits for a new queue to serve before it exits. Reusing goroutines saves
	// the cost of growing a new stack. That cost would be a sixth of the CPU time that the router spends on a script.
	idleTime = 50 * time.Millisecond
)

// maxLeadingKeys limits the overhead of a job that declares many keys. The Runner looks at only the first
// maxLeadingKeys keys when it prefetches, and when it chooses the job's queue.
const maxLeadingKeys = 64

// MaxKeys is the maximum number of keys in an ordinary job (X16). A job with more is called wide (wide.go).
const MaxKeys = command.MaxTxnKeys

// These limits bound the size of a commit (size.go).
const (
	// MaxCommitBytes bounds the total size of the keys, values and ops of a commit.
	MaxCommitBytes = layout.MaxCommitBytes
	// framingBytes is the maximum encoding overhead that one key adds to a commit request, for its version check and
	// its write together.
	framingBytes = 64
)

// smallTxKeys is the most keys of a commit that is sent as a single-shard Txn (T1), each with one version check and one
// write.
const smallTxKeys = 500

var (
	// sharedTx limits the keys and operations of a commit that several jobs share. 2000 keys are enough for a few
	// hundred script calls of a task queue such as BullMQ.
	sharedTx = limit{2000, command.MaxTxnOps}
	// largeTx limits the keys and operations of a round's first job. It is higher than sharedTx, the limit for the
	// later jobs. A later job that does not fit is postponed, and becomes the first job of the next round.
	largeTx = limit{MaxKeys, command.MaxTxnOps}
)

// These limits apply to jobs with many keys. Such a job reads by range scans
// (readahead_pages.go). Beyond MaxKeys keys, the job is called wide, and its commit checks key ranges for changes
// instead of single keys (wide.go).
const (
	// MaxWideKeys is the maximum number of keys in a wide job or any other Redis transaction. An absent key that a wide
	// job reads from a range scan does not count.
	MaxWideKeys = 128 << 10
	// WideTimes multiplies the timeout of a wide job. The factor gives a job enough time to use MaxWideKeys keys.
	WideTimes = 6
	// The results of a job's range scans (pages) may take 1/pagesShare of the memory that Config.Budget allows. A job
	// with more than MaxKeys keys is exempt from this limit.
	pagesShare = 8
	// maxTagPages ends the scans within a {tag}. Keys that end in their tag would get a page each. All records that a
	// job may scan fit into far fewer full pages.
	maxTagPages = 2048
	// maxTagPrefixes lets a job that is not wide scan all shards instead, once its keys have shown so many different
	// beginnings before their tag.
	maxTagPrefixes = 8
)

// These limits apply to [large] jobs.
const (
	// MaxLargeBytes takes the place of MaxCommitBytes for a commit in pieces or in wide parts. It holds 64 MiB of values with their
	// keys, and leaves room for the framing of command.MaxWideOps operations.
	MaxLargeBytes = command.MaxPiecedBytes - 8<<20
	// maxCopyBytes holds 64 MiB of elements with their lengths and scores.
	maxCopyBytes = 68 << 20
	// copyMemoryFactor is the memory that a job needs to copy a sorted set, as a multiple of its size. The job holds
	// the nodes or the payload, the elements, the ops, and the two new indexes.
	copyMemoryFactor = 7
	// subtreeBytes is what a [largeOp] fetches at a miss. It may waste that much at each end of its range.
	subtreeBytes = 1 << 20
	// storeOpBytes is roughly what a store holds for each operation of a transaction: its command, outcome and write.
	storeOpBytes = 640
)

// This limit decides which renames would fail after a spreading (spreading.go).
const (
	// minMeasuredElements keeps the cost of measuring a collection away from most renames.
	minMeasuredElements = 1000
)

// piecedBytes is the size of a request above which a commit is sent in pieces, if it can be.
var piecedBytes = threshold.Size{Normal: command.MaxBatchBytes, Tiny: 96}

// When a commit conflicts, the shard can return the current records of the checked keys. The next attempt then need
// not read them. Only a commit within the following limits asks for these records. The limits keep the commit's
// result small, because the shard must save it for retries (T4).
const (
	// A small commit asks the shard to reread the checked keys after a conflict, so that the next attempt need not
	// read them. maxRereadKeys is the most keys that such a commit may check.
	maxRereadKeys = 16
	// A small commit asks the shard to reread the checked keys after a conflict. To keep the response small, it does
	// not ask if the round has read more than maxRereadBytes in total.
	maxRereadBytes = 16 << 10
)

// These durations limit how long a round runs jobs before it sends its commit (round.go).
const (
	// maxRunTime is how long a round keeps starting jobs. The round then commits the finished jobs, and leaves the
	// rest to the next round. So slow jobs do not hold up the commit of earlier ones.
	//
	// The limit also keeps jobs from waiting for an unavailable shard one after another. The first read that times
	// out ends the round. The next round reads the keys of all remaining jobs concurrently, so their timeouts
	// overlap.
	maxRunTime = 20 * time.Millisecond
	// runTimePerJob is the extra time that a round gets for starting jobs, on top of maxRunTime, whenever a job
	// succeeds. So a long series of quick jobs shares one commit. The value is less than the time that an extra
	// commit over several shards would take.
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
	// contestedTimes limits a job's total time, as a multiple of its timeout. The total can exceed the timeout,
	// because time lost to conflicts and claims is added to the job's deadline. The value is chosen so that even the
	// slowest permitted script can run five times.
	contestedTimes = 3
	// A round adds the time that it loses to conflicts or claims to its jobs' deadlines. A loss below minRefund is
	// ignored, because it is not worth updating every job in the queue.
	minRefund = 10 * time.Millisecond
	// abandonAfter is the age at which a waiting job is dropped if its client has disconnected. Younger jobs are
	// kept, because some clients close or half-close the connection right after sending a script, and still expect it
	// to run.
	abandonAfter = time.Second
)

// fetchWindow is the most reads that a round has in flight. Memory for a response is reserved only when it arrives,
// so unlimited reads could exceed the router's memory budget.
const fetchWindow = 64

// slowRead is the time after which a read counts as slow. It is far above the latency of a healthy shard, and far
// below a read's timeout. It has two effects:
//   - A round stops waiting for an optional prefetch that is slow.
//   - A job that waits for a slow read may be aborted, and restarted later.
const slowRead = 100 * time.Millisecond

// validateEvery is how often a long-running job is checked for stale reads. Most jobs finish long before the first
// check, and so pay nothing for it.
const validateEvery = 50 * time.Millisecond

// maxTimesParked limits how often a job is parked because a shard has no leader. A parked job resumes when a test
// read from the shard succeeds. Without the limit, a shard that serves reads but refuses commits would make the job
// park and resume over and over.
const maxTimesParked = 8

// These limits apply to a round that keeps conflicting. The round first announces a claim (claims*.go). If that does
// not help, it backs off: it ends, and its jobs try again later (backoff.go).
const (
	// claimAfter is the number of conflicts after which a round announces a claim.
	claimAfter = 2
	// claimedAttempts is how many attempts a round makes under a claim. The first can still conflict with writes that
	// were already in flight.
	claimedAttempts = 2
	// backOffAfter is the number of conflicts after which a round normally gives up, and leaves its jobs to later
	// rounds. A round whose claim turns out to lack some keys may continue, up to maxConflicts conflicts.
	backOffAfter = claimAfter + claimedAttempts
	// maxConflicts is the number of conflicts after which a round always gives up. Most rounds give up earlier, after
	// backOffAfter conflicts. A round continues beyond that only if its attempts keep reading keys that it has not
	// claimed yet.
	maxConflicts = 2 * backOffAfter
	// A round counts as slow if one of its attempts takes longer than Config.RetryTime/slowAttemptShare. A slow round
	// has time for only a few attempts, so it announces a claim right after its first conflict.
	slowAttemptShare = 5
	// claimShare is the divisor that gives a claim's minimum lifetime. After each announcement, a claim lasts for at
	// least 1/20 of Config.RetryTime.
	claimShare = 20
	// longestClaimShare sets the maximum lifetime of a claim that is not renewed: Config.RetryTime/longestClaimShare.
	// If a router crashes, its claims block writers for at most that long.
	longestClaimShare = 2
	// After announcing a claim, a round with slow attempts sleeps for Config.RetryTime/drainShare. The pause lets
	// other routers finish the writes that they had already sent. Those writes could otherwise make the next attempt
	// conflict too.
	drainShare = 50
	// claimWaitPercent limits how long a job waits for other rounds' claims. It is a percentage of the job's timeout
	// or of Runner.defaultTimeout, whichever is shorter.
	//
	// The wait is long enough for the other round to finish the slowest permitted script. It still leaves an ordinary
	// command time to try another strategy.
	claimWaitPercent = 75
	// refreshShare makes a round announce its claim again after 1/refreshShare of the claim's duration.
	refreshShare = 3
	// A write outside a job waits at most Config.RetryTime/yieldShare for a claim on its partition hash
	// (Runner.Yield). The wait is short, because a write rarely conflicts with the claiming round unless its key is
	// claimed too.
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

// These limits apply to an [ownFreeze].
const (
	// freezeAtOnceKeys is the number of read keys from which one conflict leads to a freeze. Ordinary scripts have far fewer.
	freezeAtOnceKeys = 256
	freezeLease      = command.FreezeLeaseMs * time.Millisecond
	// freezeRenewals is the number of renewals in one lease. Several may be lost in an election.
	freezeRenewals = 6
	// A round that finds its namespace frozen tries again after a pause, which doubles. Each try takes log entries.
	firstFreezePause = 5 * time.Millisecond
	maxFreezePause   = 200 * time.Millisecond
	// maxFreezeRangeBytes leaves room for the user's name.
	maxFreezeRangeBytes = command.MaxFreezeScopeBytes - 512
	// maxFreezeBoundBytes is the length beyond which a key is frozen by its beginning.
	maxFreezeBoundBytes = 256
	// longClaim is the length of an attempt from which its claim can count against the user's share. A longer one
	// would miss the long runs that a conflict has cut short.
	longClaim = validateEvery
)

// These limits apply to an [ownSnapshot].
const (
	// maxSnapshots allows for a first attempt that was cut short, and for keys that depend on changing values.
	maxSnapshots     = 3
	maxSnapshotBytes = command.MaxTxnReturned / 2
	// discoveryPatience is how long a stale run goes on without reading a further key.
	discoveryPatience = 250 * time.Millisecond
)

// These limits apply to prefetching and caching the data that jobs will probably read (readahead_*.go). Package
// readahead has further limits.
const (
	// maxPredictions is the maximum number of scripts for which one attempt predicts keys. To predict, the round
	// observes one call of a script, and prefetches the keys that its queued calls will probably read.
	maxPredictions = 8
	// maxPrefetchedReads limits how many predicted keys a round prefetches, per script and attempt.
	maxPrefetchedReads = 1024
	// sweepShare limits prefetching for a script that loops over a collection. The prefetching stops once the
	// attempt's data takes 1/sweepShare of the router's memory budget.
	sweepShare = 8
	// maxRequestedVersions limits how many new versions a commit asks the shard to return. The router needs those
	// versions to cache the keys that it has written. The shard saves each commit's result to answer retries (T4), so
	// the result must stay small.
	maxRequestedVersions = 1024
)

// These limits apply to [dryRuns].
const (
	// dryRunAfterMisses is above the misses of one call of BullMQ's usual scripts, which a prediction serves better.
	dryRunAfterMisses = 16
	// After a series that has saved few misses, the real run waits for patienceFactor times as many. That saves no
	// round trips, but makes the restarts of a misled job grow with the logarithm of its misses, and not with their number.
	patienceFactor = 4
	// A real run is aborted only if it has computed for less than 1/repeatShare of the remaining time.
	repeatShare = 8
	// A dry run may take 1/dryRunShare of the remaining time.
	dryRunShare = 3
	// The reads for a dry run are given up after no response for 1/silenceShare of the remaining time.
	silenceShare = 10
	// maxIdlePaces lets a dry run compute for about 10 ms between two listed reads. A slower loop gains little from dry runs.
	maxIdlePaces = 100
	// maxKeptTimes bounds the memory of a [chance]. It allows for one time for each read of a series.
	maxKeptTimes = maxSeriesReads
	// readsPerCertainAccess bounds the reads that wrong guesses can waste. Two dry runs reach maxSeriesReads.
	readsPerCertainAccess = 64
	// maxSeriesReads bounds the reads that one series lists.
	maxSeriesReads = 2 * MaxKeys
	// maxListedNodeBytes bounds the nodes that one listed read returns. The record of a large string has that size too.
	maxListedNodeBytes = 64 << 10
	// sharedWindow replaces fetchWindow for such small reads. The rounds of a router divide it among them.
	sharedWindow = 1024
	// A command with more than manyCommandKeys missing keys reads them in that way too.
	manyCommandKeys = 4 * fetchWindow
	// Unused data may take 1/unusedShare of Config.Budget.
	unusedShare = 8
)

// These constants are used to count a job's work in the stores against its user's quota (charge.go). Work is measured
// in bytes processed (C11).
const (
	// chargedWork is the unit in which a job's work in the stores is charged to the user's quota. It is a number of
	// bytes, which a store processes in about a millisecond.
	chargedWork = scheduler.MinChargedWork
	// readWork is the cost of a small read. A store reports only the work beyond it.
	readWork = int(work.Request)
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

// maxReusedKeys is the most keys that the maps of a Tx may have held, if a later round is to reuse them. The value is
// the initial capacity of a Go map, so maps that have grown are never reused.
const maxReusedKeys = 8

// These limits apply to [clockCheck].
const (
	// maxClockSkew equals the default of the stores' --max-clock-skew.
	maxClockSkew = 500 * time.Millisecond
	// clockTrustedFor is short enough that a clock cannot drift far meanwhile.
	clockTrustedFor = time.Minute
)
