package guard

import "time"

// The cache of logins.
const (
	maxLogins    = 4096
	maxNameBytes = 256 // longer than any user's name
)

// busyPause is how long a Caller refuses requests after the hash queue was full.
const busyPause = 100 * time.Millisecond

// connectionRetryAfter is how long a client waits before it asks for a connection again.
const connectionRetryAfter = time.Second

// Quotas of rates.
const (
	// burst is how much unused rate a bucket saves up.
	burst = time.Second
	// maxDebt bounds how long large responses can lock an account.
	maxDebt = time.Minute
)

// throttledFor is how long an account counts as throttled after a refusal.
const throttledFor = 10 * time.Second

// Work is charged in units, each as one further request of unitBytes. Every kind of quota of a rate
// thus bounds it. What is less than a unit is part of the request that causes it.
const (
	unitTime = time.Millisecond
	// unitWork is the work of a store (C11) that takes about unitTime.
	unitWork  = 64 << 10
	unitBytes = 1 << 10
)

// The reports by which routers share a quota.
const (
	// reportInterval is the time between two reports of a router on which a quota is in use.
	reportInterval = 250 * time.Millisecond
	// idleReportInterval applies while none is.
	idleReportInterval = time.Second
	// silentAfter is the age at which a report no longer counts.
	silentAfter = 3 * time.Second
	// usageMemory is the time constant of the average of a rate. It exceeds burst, or clients that pause
	// between bursts would find a whole burst on every router.
	usageMemory = 2 * time.Second
	// minUsage is the smallest part of a rate that is reported.
	minUsage = 0.001
)

// The quota of watches.
const (
	// watchRetryAfter is how long a client waits before it asks for a watch again.
	watchRetryAfter = time.Second
	// wantTime is how long a router wants more watches after it has refused one. It outlasts a retry.
	wantTime = 2 * watchRetryAfter
	// noticeTime is how long the other routers need to learn of that, and to answer with their counts.
	noticeTime = 2 * reportInterval
)

// Counting the keys and bytes of a quota.
const (
	// countInterval is the least time between two routine counts for one quota.
	countInterval = time.Second
	// idleInterval is the time between two reads of counters for a quota that gets no writes through this router.
	// Other routers may fill it, the console shows its usage, and stores would forget an idle cache.
	idleInterval = 10 * time.Second
	// fullPause is the least time between two reads of counters for a quota that refuses writes.
	fullPause = 2 * time.Millisecond
	// maxCountWait bounds how long a write waits for counts. It waits for a scan only if the last took at most
	// maxAwaitedScan, because a running scan and a pause may come first.
	maxCountWait   = 2 * time.Second
	maxAwaitedScan = maxCountWait / 4

	// pausePerScan is the ratio of pauses to routine scans, over all quotas that need scans.
	pausePerScan = 20
	// pausePerScanAtLimit is that ratio for one quota that refuses writes. Data may have been deleted.
	pausePerScanAtLimit = 4
	// failedCountPause follows a failed count. It also stands for its duration, which was mostly waiting.
	failedCountPause = time.Second
	// maxScans run at once, so that a long scan does not hold up the writes that wait for a short one.
	maxScans = 4
)

// Writes between two counts.
const (
	// All routers together admit between two counts the room that the last one has left, up to
	// maxTrustedRoom, but at least 1/allowancePart of the quota. That also bounds the excess.
	allowancePart  = 8
	maxTrustedRoom = 64 << 20
	// countRetryAfter is how long a refused client should wait.
	countRetryAfter = 50 * time.Millisecond
	// maxLengths bounds the strings whose lengths one quota remembers.
	maxLengths = 16 << 10
)

// Namespaces that evict keys.
const (
	// All routers together admit 1/cacheAllowancePart of a cache's quota between two counts, while the last
	// has found it at most that far above. So it stays within twice that part.
	cacheAllowancePart = 24
	// The last batches of pipelined writes that the routers admit add up to 1/cacheBatchPart more, which
	// keeps the sum below a tenth.
	cacheBatchPart = 64
	// maxEvictionWait bounds how long a write waits for room. It outlasts the election of a leader.
	maxEvictionWait = 10 * time.Second
	// evictionPause follows a step that has freed nothing, as when another router's step was under way.
	evictionPause = 2 * time.Millisecond
)
