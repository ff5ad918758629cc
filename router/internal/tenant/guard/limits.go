package guard

import "time"

// The cache of logins.
const (
	maxLogins    = 4096
	maxNameBytes = 256 // longer than any user's name
)

// busyPause is how long a Caller refuses requests after it has found the queue for password hashing full.
const busyPause = 100 * time.Millisecond

// connectionRetryAfter is how long a client waits before it asks for a connection again.
const connectionRetryAfter = time.Second

// Quotas on requests and bytes per second.
const (
	// burst is for how long a token bucket saves up its unused rate.
	burst = time.Second
	// maxDebt bounds how long an account's requests are refused after large responses have overdrawn its rate.
	maxDebt = time.Minute
)

// throttledFor is how long an account counts as throttled after a refusal.
const throttledFor = 10 * time.Second

// Expensive work is charged in units. Each unit counts as one further request of unitBytes, so quotas on
// requests and on bytes both limit it. Work below one unit is covered by the request that causes it.
const (
	unitTime = time.Millisecond
	// unitWork is the amount of work, in the units that stores report (C11), that takes about unitTime.
	unitWork  = 64 << 10
	unitBytes = 1 << 10
)

// The reports by which routers share a quota.
const (
	// reportInterval is the time between two reports of a router on which a quota is in use.
	reportInterval = 250 * time.Millisecond
	// idleReportInterval is the time between two reports of a router on which no quota is in use.
	idleReportInterval = time.Second
	// silentAfter is the age at which another router's usage report is ignored.
	silentAfter = 3 * time.Second
	// usageMemory is the time constant of the moving average of a rate. It must exceed the constant burst. Otherwise
	// a client that pauses between bursts would be granted a whole burst on every router.
	usageMemory = 2 * time.Second
	// minUsage is the smallest used fraction of a rate quota that a router reports.
	minUsage = 0.001
)

// The quota of watches.
const (
	// watchRetryAfter is how long a client waits before it asks for a watch again.
	watchRetryAfter = time.Second
	// wantTime is how long a router keeps asking the other routers for a larger part of the quota, after refusing a
	// watch. It is longer than the client's wait before a retry.
	wantTime = 2 * watchRetryAfter
	// noticeTime is how long the other routers need to learn that this one wants more watches, and to answer
	// with their counts.
	noticeTime = 2 * reportInterval
)

// Counting the keys and bytes of a quota.
const (
	// countInterval is the least time between two routine counts for one quota.
	countInterval = time.Second
	// idleInterval is the time between two reads of the shards' counters for a quota that gets no writes through this
	// router. The reads are still needed: other routers may fill the quota, the console shows its usage, and stores
	// forget a cache that no router asks about.
	idleInterval = 10 * time.Second
	// fullPause is the least time between two reads of counters for a quota that refuses writes.
	fullPause = 2 * time.Millisecond
	// maxCountWait bounds how long a write waits for its quota's data to be counted. If counting needs a scan, the
	// write waits only if the last scan took at most maxAwaitedScan. That is shorter, because a running scan and a
	// pause may precede the scan that the write needs.
	maxCountWait   = 2 * time.Second
	maxAwaitedScan = maxCountWait / 4

	// pausePerScan is the ratio of the time spent pausing to the time spent in routine scans, over all quotas that
	// need scans.
	pausePerScan = 20
	// pausePerScanAtLimit is the ratio of pause time to scan time for a quota that refuses writes. It is lower than
	// pausePerScan, so that deletions are noticed sooner.
	pausePerScanAtLimit = 4
	// failedCountPause is the shortest pause after a failed count. It also caps the duration of a failed scan when
	// the following pause is computed, because a failed scan has spent most of its time waiting.
	failedCountPause = time.Second
	// maxScans is how many scans may run at once. It is more than 1, so that a long scan does not hold up the writes
	// that wait for a short scan.
	maxScans = 4
)

// The limits on writes between two counts of a quota's data.
const (
	// Between two counts, all routers together admit as many bytes as the last count found free under the quota, up
	// to maxTrustedRoom. They always admit at least 1/allowancePart of the quota, so the quota can be exceeded by
	// that fraction.
	allowancePart  = 8
	maxTrustedRoom = 64 << 20
	// countRetryAfter is how long a refused client should wait.
	countRetryAfter = 50 * time.Millisecond
	// maxLengths bounds the strings whose lengths one quota remembers.
	maxLengths = 16 << 10
)

// Namespaces that evict keys.
const (
	// Between two counts, all routers together admit 1/cacheAllowancePart of a cache's quota, provided that the
	// last count exceeded the quota by no more than that. So the excess stays within twice that fraction.
	cacheAllowancePart = 24
	// The last batch of pipelined writes that each router admits may overshoot the limit that cacheAllowancePart
	// sets. Together, those batches add at most 1/cacheBatchPart of the quota, which keeps the whole excess below a
	// tenth.
	cacheBatchPart = 64
	// maxEvictionWait bounds how long a write waits for room. It outlasts the election of a leader.
	maxEvictionWait = 10 * time.Second
	// evictionPause is the wait after an eviction step that has freed nothing, as when another router's step was
	// under way.
	evictionPause = 2 * time.Millisecond
)
