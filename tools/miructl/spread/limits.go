package spread

import "time"

const (
	// defaultRoundTime is how long a round copies further keys. The source's history must hold the changes of one round, and
	// its store reclaims no space during one.
	defaultRoundTime = 5 * time.Second
	// A round that large collections have prolonged to overdueRound no longer yields to clients, for the same reason.
	overdueRound = 3 * defaultRoundTime

	// The last round takes about as long as the one before, and clients wait for it. So a switch begins after a round of
	// at most shortRound. Each of the maxCatchUps rounds that misses this adds catchUpAllowance.
	shortRound       = 300 * time.Millisecond
	catchUpAllowance = 100 * time.Millisecond
	maxCatchUps      = 30

	// A switch fails at once if it needs a collection whose copy takes longer than slowCopy.
	slowCopy    = 3 * time.Second
	maxSwitches = 5
	// maxStarts bounds how often the copy begins with an empty prefix.
	maxStarts = 3

	// patience is how long a step is repeated. It covers the recovery after a power failure.
	patience   = 3 * time.Minute
	retryPause = 500 * time.Millisecond
	// releaseTimeout is how long the release of a cut can delay the end of the command.
	releaseTimeout = 5 * time.Second
	// reportEvery is how often a router hears of the job's progress. After a minute without, health takes it for dead.
	reportEvery = 2 * time.Second
	// estimateAfter is how long the job counts before it estimates the time left.
	estimateAfter = 2 * time.Second
	// maxConfirmations is how often the job asks whether all routers know of the commit.
	maxConfirmations = 5

	// These bound the memory of a round to about 100 MiB, unless it edits large collections.
	batchRecords   = 1024
	elementBytes   = 64
	writesInFlight = 8
)
