package meta

import "time"

// Limits on the stored users, roles and quotas (access.go).
const (
	// maxAccessBytes keeps the stored access policy below etcd's limit of 1.5 MiB per request.
	maxAccessBytes = 1 << 20
)

// Limits for adding stores to a shard's record (moving.go).
const (
	// maxShardStores bounds the stores that a shard's record may list. No real cluster needs so many. The limit stops
	// a faulty planner that keeps adding stores without dropping any.
	maxShardStores = 32
)

// Limits on the list of the drivers' past terms as leader (rebuild_history.go).
const (
	// maxHistory is how many of the drivers' terms a History keeps. The driver uses them to check that a store's backup
	// copy of the records came from this etcd. A copy from an even older term is checked only by its version number.
	maxHistory = 256
)

// Limits for rebuilding a lost etcd from a store's copy of its records (rebuild_image.go).
const (
	// skippedIDs is how many store and shard IDs are skipped when etcd's records are rebuilt from the stores' copies.
	// The lost drivers may have given out IDs that even the newest copy does not show. The copies are updated with
	// each heartbeat, and far fewer IDs than this are given out between two heartbeats.
	skippedIDs = 100
)

// Limits for registering stores (stores.go).
const (
	// maxAttempts bounds the attempts to register a store, or to change its record, while the etcd write keeps
	// conflicting with others. Conflicts arise when stores register at the same moment.
	maxAttempts = 20
)

// Limits on one etcd transaction (term.go).
const (
	// maxOps is etcd's limit on the operations of a transaction (--max-txn-ops). It applies to comparisons and to
	// writes separately.
	maxOps = 128
	// chunk is how many records a batch writes in one etcd transaction. The value stays well below etcd's limits of
	// maxOps operations and 1.5 MiB. That leaves room for an extra record, and for the check that this driver still
	// leads.
	chunk = 64
	// writeTimeout bounds one etcd transaction. A driver whose writes take longer is too slow to be a useful leader.
	writeTimeout = 5 * time.Second
)

// Limits for recognising the retries of administrators' calls (calls.go).
const (
	// maxCallTargets is how many recent admin calls etcd remembers, in order to recognise their retries. A retry of an
	// older call is treated as a new call.
	maxCallTargets = 64
)

// Timing for telling a running driver from a killed one (floor.go).
const (
	// leaseCheckInterval is well below the third of its length after which a driver renews its lease.
	leaseCheckInterval = 100 * time.Millisecond
)
