package guard

import "time"

// These constants limit the cache of authentication results: the number of its entries, and the length of a user
// name.
const (
	maxLogins = 4096
	// A login with a user name longer than maxNameBytes is refused at once. No real user has such a long name.
	maxNameBytes = 256
)

// busyPause is how long the router waits to retry a password check that has found the queue of checks full. During
// this pause, the client's requests get BUSY.
const busyPause = 100 * time.Millisecond

// maxNotices is the number of a store's notices at which a router that misses a change of the access policy is
// suspended. They span at least 10 s, which gives the router the time to find a new leading placement driver after the
// stores have found it. A store sends 15.
const maxNotices = 12

// connectionRetryAfter is the retry delay suggested to a client whose connection is refused.
const connectionRetryAfter = time.Second

// These constants apply to rate quotas, which limit the requests and bytes per second.
const (
	// burst is the capacity of a rate quota's token bucket, expressed as the time that an empty bucket takes to fill.
	burst = time.Second
	// maxDebt is the longest time for which a rate quota refuses requests. A large response can overdraw the quota,
	// and requests are then refused until the excess is paid off.
	maxDebt = time.Minute
	// A [reply] is large if it has more than minLargeReply bytes, and more than 1/largeReplyPart of a second's quota.
	minLargeReply, largeReplyPart = 4 << 10, 10
	// Each router lets a user renew leases and locks at renewalBytesPerSecond, whatever its quotas. A renewal counts renewalBytes
	// and its messages, which allows for over 5,000 a second.
	renewalBytesPerSecond = 2 << 20
	renewalBytes          = 256
)

// When a quota refuses a request, load reports show the quota's owner as "throttled". throttledFor is how long that
// label stays.
const throttledFor = 10 * time.Second

// bytesPerMillisecond is what a millisecond of work counts against a quota of bytes, so that such a quota alone limits work too.
const bytesPerMillisecond = 1 << 10

// Routers divide the quotas on rates and on watches among themselves, by reporting their usage to each other. These
// constants control those reports.
const (
	// reportInterval is how often a router sends its quota usage to the other routers, while its clients use any
	// quota.
	reportInterval = 250 * time.Millisecond
	// idleReportInterval is how often a router sends a usage report to the other routers while its clients use no
	// quota.
	idleReportInterval = time.Second
	// Routers tell each other how much of each quota they use. If a router sends no report for silentAfter, the
	// others discard its last report.
	silentAfter = 3 * time.Second
	// usageMemory is roughly the period over which a router averages its use of a rate quota. It must be longer than
	// a token bucket takes to refill. With a shorter period, a client that sends in bursts would look idle in
	// between. Each router would then allow that client the whole quota.
	usageMemory = 2 * time.Second
	// minUsage is the fraction of a rate quota below which a router reports its usage as zero.
	minUsage = 0.001
)

// These constants apply to the quotas on the number of open watches.
const (
	// watchRetryAfter is the retry delay suggested to a client whose watch is refused by a quota.
	watchRetryAfter = time.Second
	// After refusing a watch for lack of quota, a router asks the other routers for a larger share. wantTime is how
	// long it keeps asking. This is long enough to cover the client's next retry.
	wantTime = 2 * watchRetryAfter
	// A router can ask the other routers for a larger share of the watch quota. It must then wait for noticeTime
	// before it uses the larger share. This gives the others time to receive the request and report their open
	// watches.
	noticeTime = 2 * reportInterval
)

// These constants control how often a router measures the stored keys and bytes that count against a quota.
const (
	// countInterval is the shortest time between two periodic measurements of a quota's usage. Writes can trigger a
	// measurement sooner.
	countInterval = time.Second
	// idleInterval is how often a router measures a quota that is full, or to which its clients write little. The
	// routers that count for the cluster measure all quotas this often, for three reasons:
	//   - Users of the root may fill a cache.
	//   - The console shows the usage.
	//   - The measurements tell the stores which namespaces are caches, whose keys may be evicted. Without them, the
	//     stores would forget that.
	idleInterval = 10 * time.Second
	// countingRouters is how many routers count for the cluster. The second one covers for the first while the
	// placement driver cannot report its loss.
	countingRouters = 2
	// leewayPart defines how much is little (see [recentWrites]).
	leewayPart = 64
	// fullPause is the shortest pause between two measurements of a full storage quota. Each measurement asks the
	// shards how much data they hold.
	fullPause = 2 * time.Millisecond
	// maxCountWait is the longest time that a write waits for the router to measure a storage quota's usage.
	//
	// If measuring needs a scan of the keys, the write may have to wait for a running scan, a pause and a fresh scan.
	// So if the last scan took longer than maxAwaitedScan, the write does not wait at all.
	maxCountWait   = 2 * time.Second
	maxAwaitedScan = maxCountWait / 4

	// pausePerScan is the ratio of pause time to scan time for the periodic scans that measure quota usage. It
	// applies to all of a router's quotas together, and limits the load that the scans cause.
	pausePerScan = 20
	// pausePerScanAtLimit applies while a quota is used up. After a scan that measures the quota's usage, the router
	// pauses for this many times the scan's duration. The factor is lower than pausePerScan, so that the router soon
	// notices when deletions have made room.
	pausePerScanAtLimit = 4
	// failedCountPause is the shortest pause after a failed measurement of a quota's usage.
	//
	// It has a second use. The pause after a scan of the keys grows with the scan's duration. A failed scan usually
	// causes little load, so its duration is capped at failedCountPause in that calculation.
	failedCountPause = time.Second
	// maxScans is how many scans may measure quota usage at once. It is more than 1, so that one long scan does not
	// delay the writes that wait for other scans.
	maxScans = 4
)

// These constants limit what may be written between two measurements of a storage quota's usage.
const (
	// These constants limit how much all routers together may write between two measurements of a storage quota. The
	// limit is the free space at the last measurement, capped at maxTrustedRoom. But it is never less than
	// quota/allowancePart, so usage can exceed the quota by that amount.
	allowancePart  = 8
	maxTrustedRoom = 64 << 20
	// countRetryAfter is the retry delay for a write that was refused because measuring the quota's usage, or
	// evicting keys, took too long.
	countRetryAfter = 50 * time.Millisecond
	// To tell how many bytes a SETBIT or SETRANGE adds, the router remembers the lengths of values. It remembers at
	// most maxLengths lengths for each quota.
	maxLengths = 16 << 10
)

// These limits apply to caches: namespaces that evict keys to stay within their quotas.
const (
	// A cache is a namespace that evicts keys when it is full. Between two measurements of its size, all routers
	// together may write quota/cacheAllowancePart. This allowance shrinks when the cache is well over its quota, so
	// that the excess stays within 2*quota/cacheAllowancePart.
	cacheAllowancePart = 24
	// cacheBatchPart limits the keys and bytes in one batch of pipelined writes to a cache. The limit is
	// quota/cacheBatchPart, divided by the number of routers.
	//
	// A router admits a whole batch even if only a part fits into the quota. Small batches help to keep the excess
	// below 10 % of the quota.
	cacheBatchPart = 64
	// maxEvictionWait bounds how long a write to a full cache waits for keys to be evicted. It is longer than a
	// leader election.
	maxEvictionWait = 10 * time.Second
	// evictionPause is how long the router waits before it repeats an eviction that has freed nothing. An eviction
	// frees nothing if the shards are busy evicting for another router.
	evictionPause = 2 * time.Millisecond
)

// These concern a namespace that is spread while it serves.
const (
	// maxSwitchDrain is below the second for which the placement driver waits for a router's confirmation.
	maxSwitchDrain  = 500 * time.Millisecond
	switchDrainPoll = 2 * time.Millisecond
	// recallLeadMs is twice the lead that a store allows the clock of a client.
	recallLeadMs = 2_000
	// recallAgeMs is twice the age at which every shard refuses a write. Without it, all writes would be recalled after
	// the shards' time was set back (R86).
	recallAgeMs = 600_000
	// sealedWithinMs is the longest switch, and an allowance for this router's clock.
	sealedWithinMs = 60_000

	spreadJobMemory   = time.Minute
	fullKeyMemory     = time.Hour
	maxFullKeyClients = 4
	// spreadRiskMemory covers the jobs that run once a day.
	spreadRiskMemory = 24 * time.Hour
	maxSpreadRisks   = 16
)
