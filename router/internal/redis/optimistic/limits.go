package optimistic

import (
	"time"

	"github.com/miruvor/miruvor/shard/command"
)

// Jobs and their goroutines (runner.go).
const (
	maxJobs      = 1 << 16 // waiting or running
	maxRunning   = 256     // functions at once; each may hold an interpreter
	maxRoundJobs = 256
	// idleTime is how long a goroutine waits for another queue. Growing the stack of a new one
	// took a sixth of the router's CPU time per script.
	idleTime = 50 * time.Millisecond
)

// The share of one user (users.go).
const (
	// One user leaves an eighth of the jobs and of the run slots to the others.
	maxUserJobs    = maxJobs - maxJobs/8
	maxUserRunning = maxRunning - maxRunning/8
	// maxIdleUsers are kept, so that a user with one job at a time allocates nothing.
	maxIdleUsers = 256
)

// maxLeadingKeys is how many of a job's declared keys choose its queue and are read in advance.
const maxLeadingKeys = 64

// MaxKeys bounds the keys of a job, or of any other Redis transaction (X16).
const MaxKeys = command.MaxTxnKeys

// The size of a commit (size.go).
const (
	// MaxCommitBytes bounds the keys, values and ops of a commit.
	MaxCommitBytes = command.MaxBatchBytes - 256<<10
	// framingBytes is the most that a key's comparison and write take in a message beside their data.
	framingBytes = 64
)

var (
	// smallTx fits into an ordinary Txn (T1), with a comparison and a write for each key.
	smallTx = limit{500, 1000}
	// A round takes no further jobs beyond sharedTx. That is room for a few hundred scripts of a job queue.
	sharedTx = limit{2000, command.MaxTxnOps}
	largeTx  = limit{MaxKeys, command.MaxTxnOps}
)

// Pages and wide jobs (pages.go, wide.go).
const (
	// MaxWideKeys bounds the keys of a wide job, apart from the absent ones that it only reads.
	MaxWideKeys = 128 << 10
	// WideTimes multiplies the time of a wide job. With MaxWideKeys it takes about as long as an ordinary job may.
	WideTimes = 6
	// pagesAfterKeys is far above the keys of an ordinary script, and far below the round trips that a run has time for.
	pagesAfterKeys = 256
	// Until a job is wide, it gets so many records for each key that it has used, in pages of at least as many.
	// They cost about as much as a round trip, so pages that turn out useless at most double the cost of its reads.
	recordsPerKey = 32
	// It also gets at most 1/pagesShare of the budget for them.
	pagesShare = 8
	// A page takes a store about a millisecond.
	maxPageRecords, maxPageBytes = 1024, 512 << 10
	// What a page and each of its records take in memory beside their data.
	pageOverhead, pagedOverhead = 256, 160
)

// A comparison of few and small reads repeats them if it fails, which saves a round trip.
// Larger outcomes would not be kept for retries (T4).
const (
	maxRereadKeys  = 16
	maxRereadBytes = 16 << 10
)

// The time of a round (round.go).
const (
	// maxRunTime ends a round early, so that slow jobs do not delay the commit of those before.
	// After a read has timed out, the remaining jobs fail together in the next round's prefetch.
	maxRunTime = 20 * time.Millisecond
	// runTimePerJob extends that for each job that has run. A commit over shards costs more than
	// that, so many quick jobs are better off in one round.
	runTimePerJob = 2 * time.Millisecond
	// maxUncountedWait for reads does not count. The first jobs of a round read what all need, and the
	// next round would have to read it again.
	maxUncountedWait = 100 * time.Millisecond
)

// Deadlines (deadline.go).
const (
	// A commit starts only while 1/marginShare of a job's time is left. A later one would often end as unknown.
	marginShare = 20
	// abandonAfter is how long a job waits for a caller that has left. Some clients send a script and
	// close at once, or close only their sending side.
	abandonAfter = time.Second
)

// fetchWindow bounds the reads of a round that are in flight. Their values are charged only on arrival.
const fetchWindow = 64

// slowRead is how long a job may wait for a read while most run slots are taken. It is far above a
// healthy read, and far below the timeout of a read from an unavailable shard.
const slowRead = 100 * time.Millisecond

// validateEvery is far above the time of an ordinary run, which thus sends no further request.
const validateEvery = 50 * time.Millisecond

// maxAsides bounds how often a job is set aside, in case a shard serves reads and no commits.
const maxAsides = 8

// confineTime is how soon a router notices that the level was raised.
const confineTime = time.Second

// Claims (claim.go, claims.go).
const (
	// claimAfter is how many conflicts a round has before it makes a claim.
	claimAfter = 2
	// giveWayAfter is how many it has before it gives way (starve.go). The first attempt with a claim can
	// still lose to writes that were under way, so there is a second.
	giveWayAfter = claimAfter + 2
	// After an attempt of more than Config.RetryTime / slowAttemptShare it claims at once, for it has time for few.
	slowAttemptShare = 5
	// A claim lasts for two attempts and Config.RetryTime / claimShare. That is the delay that a
	// dead router causes.
	claimShare = 20
	// A plain write waits at most Config.RetryTime / yieldShare, because the writes that win may
	// come through another protocol.
	yieldShare = 100
	// maxClaimHashes is enough for a full round of jobs with a few keys each.
	maxClaimHashes = 4 * maxRoundJobs
	// maxClaimed bounds the hashes of all claims together.
	maxClaimed = 1 << 18
)

// Predictions (predict.go).
const (
	maxPredictions = 8 // of one attempt, each for another function
	// The misses and the sources of IDs that are noted of one run.
	maxExampleMisses, maxExampleSources = 16, 4
)

// The search for IDs (predict_ids.go).
const (
	// IDs are looked for in the first bytes of the first arguments.
	maxSearchedArgs, maxSearchedBytes = 64, 512
	maxIDsInText                      = 4
)

// Trials (trial.go).
const (
	maxTrials = 3 // of one attempt
	// minTrialJobs must be left in the round. A trial also ends after so many in a row that missed nothing.
	minTrialJobs    = 4
	maxGuessedReads = 1024
)

// Guesses and the cache (guess_scores.go, cache.go, cache_fill.go).
const (
	scoreSlots = 1 << 14
	// A key that the cache lacks is taken as absent after so many reads in a row have found that.
	absentAfterReads = 8
	// After a wrong guess so many reads in a row must agree with the cache. However often others write, at most
	// one use of a key in 90 then meets a wrong guess.
	readsAfterWrongGuess = 32

	maxCachedValueBytes = 16 << 10
	// maxCachedNodeBytes of one collection hold both ends of a queue, or a sorted set of a few thousand members.
	maxCachedNodeBytes = 256 << 10
	// maxAskedVersions of one commit fit the outcome that its session keeps (T4).
	maxAskedVersions = 1024
	// cachedOverhead is what a cached record takes in memory beside its key and data.
	cachedOverhead = 320
)

// Long runs, and what jobs are charged (pace.go, charge.go).
const (
	// A run is long once it has computed for longAfter. Most scripts take a tenth of that.
	longAfter = time.Millisecond
	// maxStall is how long a further long run of a user waits while none of the others comes to its end.
	maxStall = time.Second
	// A run is charged once its work is that of about a millisecond. If less took long, its goroutine did
	// not run, which is not the user's doing.
	chargedWork = 64 << 10
	// readWork is what any read takes in a store, about 20 us.
	readWork = 1 << 10
	paceWork = chargedWork / 10
)

// Slices of the CPU (cpu.go).
const (
	// sliceTime is the length of a slice. A plain command on a router with one core waits that long at each
	// of its steps.
	sliceTime = 3 * time.Millisecond
	// maxRest bounds the pause after a slice that was not ended in time.
	maxRest = 10 * time.Millisecond
)

// What a read and an entry take in memory beside their data. That of an entry includes its commit.
const readOverhead, entryOverhead = 256, 512

// nodeOverhead is what a node takes in memory beside its data.
const nodeOverhead = 128

// opOverhead is what an op takes in memory beside its data, including its part of the commit.
const opOverhead = 256

// maxReusedKeys fit the smallest size of a map.
const maxReusedKeys = 8
