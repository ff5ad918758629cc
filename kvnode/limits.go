package kvnode

import "time"

// Limits on free disk space (diskguard.go).
const (
	// fullBytes is the free disk space below which a store stops. It must stop before a write fails, because Debian's
	// build of RocksDB aborts in an assertion after a failed write. Opening the database requires more free space
	// than this, so a store never starts only to stop at once.
	fullBytes = 16 << 20
	// minCapacityBytes is the smallest capacity. A store with less would hold no replica, because it keeps twice the
	// reserve free, and its logs need room too.
	minCapacityBytes = 512 << 20
)

// Sizes for choosing the number of workers (join.go).
const (
	// WorkerLogBytes is the Raft log memory that one worker needs to hold the largest entries. The workers share
	// Config.RetainBytes. So by default, a store starts at most RetainBytes/WorkerLogBytes workers.
	WorkerLogBytes = 8 << 20
)

// policyNotices is how often a store repeats a revision of the access policy on each stream to a router (announce.go).
// A router that lacks the revision suspends itself at the twelfth notice.
const policyNotices = 15

// Constants for detecting broken links to other stores (links.go).
const (
	linkCheckInterval = 250 * time.Millisecond
	// The link to a store counts as broken after maxSilentChecks checks in a row have found no heartbeat. A healthy
	// store sends 20 heartbeats during that many checks. With a timeout instead of a count, a pause of this process
	// would make all its links look broken.
	maxSilentChecks = 8
)

// usageInterval is how often the store measures its use of CPU and memory (usage.go). The kernel counts CPU time in
// steps of 10 ms, so a shorter interval would be coarse.
const usageInterval = 2 * time.Second

// Intervals for checking the store for problems (monitor.go).
const (
	// monitorInterval is how often the store checks for problems. It is so short that even writes at full speed cannot
	// use up the reserve of disk space between two checks.
	monitorInterval = 250 * time.Millisecond
)

// Time limits that apply when peers refuse this store's handshake (oldcopy_refusals.go).
const (
	// A store that is still starting shuts down if even one trustworthy peer refuses its handshake. servingAfter is
	// how long this strict rule lasts after the cluster has accepted the store's boot. Handshakes are retried at
	// least every 3 s, so every running peer has time to answer.
	servingAfter = 5 * time.Second
	// refusalLifetime is how long this store remembers that a peer has refused its handshake. The time starts again
	// whenever the peer refuses another attempt.
	refusalLifetime = 10 * time.Second
)

// Intervals for recording how far the other stores have synced (oldcopy_witness.go).
const (
	// A store remembers how much data each peer has synced, to notice if a peer comes back with outdated data.
	// witnessInterval is how often the store saves this information to a file. After a power failure, the file can be
	// out of date by this much. Each save costs two syncs.
	witnessInterval = 2 * time.Second
)

// Time limits of the checks at startup (preflight.go).
const (
	// At startup, a store fetches the cluster's settings from the placement driver to check its own flags.
	// preflightTimeout limits each of these requests. After a timeout the store skips the check.
	preflightTimeout = 2 * time.Second
	// If the disk is too full to open the engine, a starting store waits for roomRetryInterval and tries again.
	roomRetryInterval = time.Second
)

// Time limits for deciding whether the store is ready (readiness.go).
const (
	// firstVerdictTimeout is how long a restarted store waits for a placement driver to say whether the store is
	// ready. If no driver answers in this time, the store declares itself ready.
	firstVerdictTimeout = 5 * time.Second
	// unreadyAfter keeps brief problems, such as an election or a burst of writes, from making a store unready. After
	// each "ready" verdict from the placement driver, the store ignores "not ready" verdicts for this long, unless
	// they have Filling set.
	unreadyAfter = 5 * time.Second
)

// Limits for replacing a store whose data directory is unusable (replace*.go).
const (
	// A store with an unusable data directory asks the placement driver to remove it from the cluster. The driver
	// first waits for the store's shards to elect leaders elsewhere. replaceTimeout is how long the store waits for
	// the driver to agree. After a timeout the process exits, and the next start tries the directory again.
	replaceTimeout  = 10 * time.Second
	replaceInterval = 250 * time.Millisecond
	// When a store replaces another, it keeps the old store's files at first. rebuiltInterval is how often it asks
	// the placement driver whether those files may be deleted.
	rebuiltInterval = 2 * time.Second
	// summaryInterval is how often the store updates its summary file, which describes the data directory in case the
	// database becomes unreadable.
	summaryInterval = 2 * time.Second
	// exportIdleTimeout applies when an administrator exports data from the old database of a replaced store. That
	// database is closed once it has not been read for this long.
	exportIdleTimeout = 30 * time.Second
	// maxReasonBytes bounds the text that says why an old data directory must not be deleted. The text is read from a
	// file and sent in heartbeats.
	maxReasonBytes = 512
)

// Limits of the streams from routers (serve.go).
const (
	// maxInflightPerStream bounds the unanswered calls that one router may have at this store.
	maxInflightPerStream = 32 << 10
)
