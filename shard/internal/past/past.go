// Package past names the feature levels up to the floor, [level.Oldest]. A shard below the floor serves nothing (L22),
// so only the code that applies its log entries may depend on these levels. The package is internal to shard, so that
// the compiler refuses them in all services.
//
// The old rules must stay as they are, because one replica may have applied an entry that another has yet to apply.
// The recorded logs in shard/fsm/testdata/logs test them.
package past

import "github.com/miruvor/miruvor/internal/level"

const (
	// Replicated brings two changes:
	//   - Each shard records its own feature level in its replicated state.
	//   - In a new shard, key versions start at a number that is derived from the shard's creation time.
	Replicated level.Level = 2
	// Txn adds transactions on keys with the same hash tag. It also adds users and roles.
	Txn level.Level = 3
	// Split adds the commands that split a shard.
	Split level.Level = 4
	// Watch adds watches. To serve them, shards can keep a history of their changes.
	Watch level.Level = 5
	// Transactions adds transactions over any keys and shards.
	Transactions level.Level = 6
	// Collections adds hashes, sets, sorted sets, lists and streams.
	Collections level.Level = 7
	// Namespaces adds namespaces, and numbered databases as in Redis.
	Namespaces level.Level = 8
	// Deltas adds incremental backups, called deltas. They are built from a shard's history of changes. From this level
	// on, that history includes the edits of large collections. A backup can also keep the history from being trimmed.
	Deltas level.Level = 8
	// Modes gives shards a mode. The mode can mark a shard as read-only, or as part of a standby cluster.
	Modes level.Level = 8
	// Renames adds two separate ops:
	//   - "Rename" moves a collection to another key with the same hash tag.
	//   - "Footprint" estimates the size of a value of any type.
	Renames level.Level = 8
	// FieldExpiry lets single fields of a Redis hash expire.
	FieldExpiry level.Level = 8
	// WideTxns lets a transaction check a whole key range for changes when it commits. This level also allows more
	// operations in a single-shard transaction.
	WideTxns level.Level = 8
	// Verify lets the replicas of a shard compare their data. It adds a Raft log command, which makes them all examine
	// their data at the same log position.
	Verify level.Level = 9
	// Durability lets a running cluster change the settings wal.sync and raft.log. Such a change is recorded in etcd
	// and in each store.
	Durability level.Level = 9
	// Counters adds per-namespace counts of keys and bytes to each shard.
	Counters level.Level = 9
	// Eviction lets a namespace act as a cache, and adds the log command that evicts a key.
	Eviction level.Level = 9
	// Settings lets the cluster store Redis's setting notify-keyspace-events. Each namespace has its own value,
	// including the root namespace.
	Settings level.Level = 9
	// Repair lets the cluster prove that leftover data is safe to delete. Such data remains after a shard is recovered
	// or a store is replaced, and is kept if there is no proof. For the proof, etcd records each shard's earlier bases
	// and each store's earlier boots.
	Repair level.Level = 10
	// Leases lets a running cluster turn lease reads on or off (the setting reads.lease).
	Leases level.Level = 10
	// Clocks lets a shard's time be set back after wrong clocks have advanced it.
	Clocks level.Level = 11
	// Large adds large members, strings in chunks, and writes that exceed one log entry.
	Large level.Level = 12
	// Spread adds the gates with which a namespace is spread over all shards while it serves.
	Spread level.Level = 13

	// Pruning lets the removal of stale names from a sorted set keep the version of its key.
	Pruning level.Level = 14
	// TimeJumps lets a record say when its TTL started, so that a reset knows which expiry times to set back. A shard
	// also notes the jumps of its time, to report the keys that may have expired early.
	TimeJumps level.Level = 14
	// Ranges lets a client's transaction compare a range of keys, which a prepared part then locks against writes.
	Ranges level.Level = 14
	// Functions lets a namespace keep libraries of Redis functions.
	Functions level.Level = 14
	// ElementSizes lets the approximate trim of a stream, and the scan of a small collection, heed the size of elements.
	ElementSizes level.Level = 14
	// WholeCommits lets a shard's history say where each commit ends, and keep the values that a watch needs.
	WholeCommits level.Level = 14
	// WideParts lets a transaction over shards have as many keys as one within a shard.
	WideParts level.Level = 14
	// Bitmaps lets edits extend a string to 512 MiB, without storing its gaps.
	Bitmaps level.Level = 14
	// NamedLimits lets the error reply of an op, which a shard may store, name the limit that it has met.
	NamedLimits level.Level = 14

	// LongStrings lets a commit in pieces put a string of up to 64 MiB, and a long read return one.
	LongStrings level.Level = 15
	// Ancestry lets a shard tell a position of its own history from one that it has lost by going back.
	Ancestry level.Level = 15
	// LimitStops lets a transaction ask to be refused as a whole if one of its operations meets a limit.
	LimitStops level.Level = 15
	// Freezes lets a job stop expiry and eviction in its namespace until it has committed.
	Freezes level.Level = 15
	// Etcd lets a namespace be an etcd, whose records one command writes.
	Etcd level.Level = 15
	// Events lets the placement driver store its list of recent events, so that the next leader has it.
	Events level.Level = 15
)
