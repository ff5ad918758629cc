// Package level defines the feature levels of a cluster. A feature level is a number that says which formats,
// commands and limits the replicas may use. It lets processes of different releases run together (L1,
// docs/internals/levels.md). The package imports no other package of the project.
package level

import (
	"fmt"
	"math"
)

// Level is a feature level. Each level's number means the same in all releases.
type Level uint16

const (
	// First is the lowest feature level. Releases that predate feature levels use its formats.
	First Level = 1
	// Replicated brings two changes:
	//   - Each shard records its own feature level in its replicated state.
	//   - In a new shard, key versions start at a number that is derived from the shard's creation time.
	Replicated Level = 2
	// Txn adds transactions on keys with the same hash tag. It also adds users and roles.
	Txn Level = 3
	// Split adds the commands that split a shard.
	Split Level = 4
	// Watch adds watches. To serve them, shards can keep a history of their changes.
	Watch Level = 5
	// Transactions adds transactions over any keys and shards.
	Transactions Level = 6
	// Collections adds hashes, sets, sorted sets, lists and streams.
	Collections Level = 7
	// Namespaces adds namespaces, and numbered databases as in Redis.
	Namespaces Level = 8
	// Deltas adds incremental backups, called deltas. They are built from a shard's history of changes. From this level
	// on, that history includes the edits of large collections. A backup can also keep the history from being trimmed.
	Deltas Level = 8
	// Modes gives shards a mode. The mode can mark a shard as read-only, or as part of a standby cluster.
	Modes Level = 8
	// Renames adds two separate ops:
	//   - "Rename" moves a collection to another key with the same hash tag.
	//   - "Footprint" estimates the size of a value of any type.
	Renames Level = 8
	// FieldExpiry lets single fields of a Redis hash expire.
	FieldExpiry Level = 8
	// WideTxns lets a transaction check a whole key range for changes when it commits. This level also allows more
	// operations in a single-shard transaction.
	WideTxns Level = 8
	// Verify lets the replicas of a shard compare their data. It adds a Raft log command, which makes them all examine
	// their data at the same log position.
	Verify Level = 9
	// Durability lets a running cluster change the settings wal.sync and raft.log. Such a change is recorded in etcd
	// and in each store.
	Durability Level = 9
	// Counters adds per-namespace counts of keys and bytes to each shard.
	Counters Level = 9
	// Eviction lets a namespace act as a cache, and adds the log command that evicts a key.
	Eviction Level = 9
	// Settings lets the cluster store Redis's setting notify-keyspace-events. Each namespace has its own value,
	// including the root namespace.
	Settings Level = 9
	// Repair lets the cluster prove that leftover data is safe to delete. Such data remains after a shard is recovered
	// or a store is replaced, and is kept if there is no proof. For the proof, etcd records each shard's earlier bases
	// and each store's earlier boots.
	Repair Level = 10
	// Leases lets a running cluster turn lease reads on or off (the setting reads.lease).
	Leases Level = 10
	// Clocks lets a shard's time be set back after wrong clocks have advanced it.
	Clocks Level = 11
	// Large adds large members, strings in chunks, and writes that exceed one log entry.
	Large Level = 12
	// Spread adds the gates with which a namespace is spread over all shards while it serves.
	Spread Level = 13

	// Pruning lets the removal of stale names from a sorted set keep the version of its key.
	Pruning Level = 14
	// TimeJumps lets a record say when its TTL started, so that a reset knows which expiry times to set back. A shard
	// also notes the jumps of its time, to report the keys that may have expired early.
	TimeJumps Level = 14
	// Ranges lets a client's transaction compare a range of keys, which a prepared part then locks against writes.
	Ranges Level = 14
	// Functions lets a namespace keep libraries of Redis functions.
	Functions Level = 14
	// ElementSizes lets the approximate trim of a stream, and the scan of a small collection, heed the size of elements.
	ElementSizes Level = 14
	// WholeCommits lets a shard's history say where each commit ends, and keep the values that a watch needs.
	WholeCommits Level = 14
	// WideParts lets a transaction over shards have as many keys as one within a shard.
	WideParts Level = 14
	// Bitmaps lets edits extend a string to 512 MiB, without storing its gaps.
	Bitmaps Level = 14
	// NamedLimits lets the error reply of an op, which a shard may store, name the limit that it has met.
	NamedLimits Level = 14

	// LongStrings lets a commit in pieces put a string of up to 64 MiB, and a long read return one.
	LongStrings Level = 15
	// Ancestry lets a shard tell a position of its own history from one that it has lost by going back.
	Ancestry Level = 15
	// LimitStops lets a transaction ask to be refused as a whole if one of its operations meets a limit.
	LimitStops Level = 15
	// Freezes lets a job stop expiry and eviction in its namespace until it has committed.
	Freezes Level = 15
	// Etcd lets a namespace be an etcd, whose records one command writes.
	Etcd Level = 15
	// Events lets the placement driver store its list of recent events, so that the next leader has it.
	Events Level = 15

	// Flushes lets one transaction delete ranges of any size.
	Flushes Level = 16

	// Oldest is the floor: the lowest level at which this build serves. It applies the entries of all lower levels, and
	// raises a cluster to the floor before it serves anything.
	Oldest Level = 15
	// Newest is the highest level that this build reads and writes.
	Newest = Flushes
)

// Remedy ends the refusal of a request that needs a higher level. It holds whether or not something blocks the raise.
const Remedy = "once all processes are upgraded, run `miructl cluster level raise`"

// Of converts a received or stored number to a feature level. Zero becomes First, because a process that reports no
// level supports only the first level (L7).
func Of[N ~uint16 | ~uint32 | ~uint64](n N) Level {
	return Level(min(max(uint64(n), uint64(First)), math.MaxUint16))
}

// Check returns an error if the named process is too old for its cluster (L10). "newest" is the highest feature level
// that the process supports, and "required" is the cluster's level.
func Check(process string, newest, required Level) error {
	if newest >= required {
		return nil
	}
	return fmt.Errorf("%s is too old: it supports feature level %d, and the cluster is at level %d; "+
		"install a release whose --version shows feature level %d or higher", process, newest, required, required)
}
