package meta

import "time"

// For access.go.
const (
	// maxAccessBytes keeps the stored access policy below etcd's limit of 1.5 MiB per request.
	maxAccessBytes = 1 << 20
)

// For moving.go.
const (
	// maxShardStores bounds the stores that a shard's record may list. No real cluster needs so many. The limit stops
	// a faulty planner that keeps adding stores without dropping any.
	maxShardStores = 32
)

// For rebuild_history.go.
const (
	// maxHistory bounds the past terms that etcd remembers. If a store's copy of the records is from a term that is
	// no longer remembered, only the copy's version can be checked.
	maxHistory = 256
)

// For rebuild_image.go.
const (
	// skippedIDs is how many store and shard IDs are skipped when the records are rebuilt from the stores' copies.
	// The lost drivers may have given out IDs that even the newest copy does not show. Far fewer IDs than this are
	// given out within one heartbeat.
	skippedIDs = 100
)

// For stores.go.
const (
	// maxAttempts bounds how often Admit reads again after a conflict. Only stores
	// that register at the same moment conflict.
	maxAttempts = 20
)

// For term.go.
const (
	// maxOps is etcd's limit on the operations of a transaction (--max-txn-ops). It applies to comparisons and to
	// writes separately.
	maxOps = 128
	// chunk is how many records one transaction writes at most. Even with the check of the term and one further
	// record, such a transaction stays well below maxOps, and below 1.5 MiB.
	chunk = 64
	// writeTimeout bounds one etcd transaction. A driver whose writes take longer had better stop leading.
	writeTimeout = 5 * time.Second
)

// For calls.go.
const (
	// maxCallTargets is how many administrative calls etcd remembers, each with what it acted on. The retry of an
	// older call is not recognized as a retry.
	maxCallTargets = 64
)
