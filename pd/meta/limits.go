package meta

import "time"

// For access.go.
const (
	// maxAccessBytes keeps the record below etcd's limit of 1.5 MiB.
	maxAccessBytes = 1 << 20
)

// For moving.go.
const (
	// maxShardStores bounds a shard's allowed stores, above any real need. It stops a planner that
	// adds stores and never drops one.
	maxShardStores = 32
)

// For rebuild_history.go.
const (
	// maxHistory bounds the terms that etcd remembers. If a store's copy of the records is from an older term, only
	// its version can be checked.
	maxHistory = 256
)

// For rebuild_image.go.
const (
	// skippedIDs is how many store and shard IDs a rebuild skips, because the lost drivers may have given out some
	// after the newest copy. Far fewer are given out within one heartbeat.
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
	// maxOps is etcd's bound on the operations of a transaction (--max-txn-ops),
	// which counts comparisons and writes apart.
	maxOps = 128
	// chunk is how many records one transaction writes at most. Even with the check of the term and one further
	// record, such a transaction stays well below maxOps, and below 1.5 MiB.
	chunk = 64
	// writeTimeout bounds one transaction. A term whose writes take longer is
	// better ended than continued.
	writeTimeout = 5 * time.Second
)

// For calls.go.
const (
	// maxCallTargets bounds the calls whose targets etcd remembers. A retry is recognized only within that many later calls.
	maxCallTargets = 64
)
