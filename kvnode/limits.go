package kvnode

import "time"

// For diskguard.go.
const (
	// fullBytes is the free space below which a store stops. The store must not wait for a write to fail, because
	// RocksDB, as Debian builds it, then aborts in an assertion. Opening the database succeeds only with more free
	// space than this, so a store that opens also runs.
	fullBytes = 16 << 20
)

// For join.go.
const (
	// WorkerLogBytes is the share of RetainBytes that a worker needs for the largest entries.
	WorkerLogBytes = 8 << 20
)

// For links.go.
const (
	linkCheckInterval = 250 * time.Millisecond
	// maxSilentChecks is the number of checks without a heartbeat after which a link to another store counts as
	// broken. These checks span 20 store heartbeats. The watcher counts checks, not time, so that a process that was
	// paused itself does not blame its peers.
	maxSilentChecks = 8
)

// For monitor.go.
const (
	// monitorInterval is short enough that a store that writes at full speed cannot use up its reserve of disk space
	// between two checks.
	monitorInterval = 250 * time.Millisecond
)

// For oldcopy_refusals.go.
const (
	// servingAfter is how long a store still counts as starting after its boot was accepted. In that time, a refusal
	// by a single peer stops the store. The time exceeds the longest pause between two handshakes, 3 s, so every
	// running peer has answered by then.
	servingAfter = 5 * time.Second
	// refusalLifetime is how long a peer's refusal of this store counts. A running peer repeats its refusal at each
	// handshake.
	refusalLifetime = 10 * time.Second
)

// For oldcopy_witness.go.
const (
	// witnessInterval is how often the witnessFile is saved, and so how outdated the file can be after a power
	// failure. Each save costs two syncs.
	witnessInterval = 2 * time.Second
)

// For preflight.go.
const (
	// preflightTimeout bounds the optional calls to the placement driver during a start.
	preflightTimeout = 2 * time.Second
	// roomRetryInterval is how often a store that cannot open on a full disk tries again.
	roomRetryInterval = time.Second
)

// For readiness.go.
const (
	// firstVerdictTimeout is how long a restarted store waits for a placement driver to say whether the store is
	// ready. If no driver answers in this time, the store declares itself ready.
	firstVerdictTimeout = 5 * time.Second
	// unreadyAfter is the grace period before a ready store becomes unready. It covers an election or a burst of
	// writes.
	unreadyAfter = 5 * time.Second
)

// For replace*.go.
const (
	// replaceTimeout is how long a store with an unusable directory waits to be removed from the cluster. The time is
	// enough for an election and the reports that follow. The process then exits, and the next start tries the files
	// again.
	replaceTimeout  = 10 * time.Second
	replaceInterval = 250 * time.Millisecond
	// rebuiltInterval is how often the store asks whether the directories of replaced stores may be deleted.
	rebuiltInterval = 2 * time.Second
	// summaryInterval is how often the file that summarizes a data directory is brought up to date with the database.
	summaryInterval = 2 * time.Second
	// exportIdleTimeout is how long the database of a replaced store stays open after an administrator's last read.
	exportIdleTimeout = 30 * time.Second
	// maxReasonBytes bounds the reason for keeping a directory, which is read from a file and sent in heartbeats.
	maxReasonBytes = 512
)

// For serve.go.
const (
	// maxInflightPerStream bounds the unanswered calls that one router may have at this store.
	maxInflightPerStream = 32 << 10
)
