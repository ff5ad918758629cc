package kvnode

import "time"

// Limits on free disk space (diskguard.go).
const (
	// fullBytes is the free disk space below which a store stops. It must stop before a write fails, because Debian's
	// build of RocksDB aborts in an assertion after a failed write. Opening the database requires more free space
	// than this, so a store never starts only to stop at once.
	fullBytes = 16 << 20
)

// Sizes for choosing the number of workers (join.go).
const (
	// WorkerLogBytes is the Raft log memory that one worker needs to hold the largest entries. The workers share
	// Config.RetainBytes. So by default, a store starts at most RetainBytes/WorkerLogBytes workers.
	WorkerLogBytes = 8 << 20
)

// Constants for detecting broken links to other stores (links.go).
const (
	linkCheckInterval = 250 * time.Millisecond
	// maxSilentChecks is how many checks in a row may find no heartbeat from a store before the link to it counts as
	// broken. A healthy store sends 20 heartbeats in that time. The limit counts checks, not elapsed time. Otherwise
	// a pause of this process would make all its links look broken.
	maxSilentChecks = 8
)

// Intervals for checking the store for problems (monitor.go).
const (
	// monitorInterval is how often the store checks for problems, such as a full disk. It is so short that even
	// writes at full speed cannot use up the reserve of disk space between two checks.
	monitorInterval = 250 * time.Millisecond
)

// Time limits that apply when peers refuse this store's handshake (oldcopy_refusals.go).
const (
	// servingAfter is how long a store still counts as starting after the cluster has accepted its boot. A starting
	// store stops as soon as one peer refuses its handshake. The exception is a peer whose own data seems outdated.
	// Handshakes are retried at least every 3 s, so every running peer can answer in this time.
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
	// preflightTimeout bounds each call with which a starting store checks its flags against the cluster's settings.
	// If the placement driver does not answer in time, the store skips the check.
	preflightTimeout = 2 * time.Second
	// If the disk is too full to open the engine, a starting store waits for roomRetryInterval and tries again.
	roomRetryInterval = time.Second
)

// Time limits for deciding whether the store is ready (readiness.go).
const (
	// firstVerdictTimeout is how long a restarted store waits for a placement driver to say whether the store is
	// ready. If no driver answers in this time, the store declares itself ready.
	firstVerdictTimeout = 5 * time.Second
	// unreadyAfter is how long a store stays ready after the placement driver last called it ready, even if the
	// driver now reports a problem. This delay hides brief problems, such as an election or a burst of writes.
	unreadyAfter = 5 * time.Second
)

// Limits for replacing a store whose data directory is unusable (replace*.go).
const (
	// If a store's data directory is unusable, the store asks to be removed from the cluster. replaceTimeout is how
	// long it waits for the placement driver to agree. This is enough time for the shards to elect new leaders and
	// report to the driver. After the timeout the process exits, and the next start tries to open the directory
	// again.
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
