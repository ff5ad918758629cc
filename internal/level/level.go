// Package level numbers the feature levels of a cluster. A level fixes the
// formats, commands and limits that replicas may use, so that processes of
// different releases can run together (L1, docs/internals/levels.md). It imports nothing
// of the project.
package level

import (
	"fmt"
	"math"
)

// Level is a feature level. A number never changes its meaning.
type Level uint16

const (
	// First is the level of the formats that releases without feature levels use.
	First Level = 1
	// Replicated makes the feature level part of a shard's state. A shard that is created at this level derives the
	// versions of its keys from the shard's creation time.
	Replicated Level = 2
	// Txn adds transactions on keys of one hash, and users and roles.
	Txn Level = 3
	// Split adds the commands that split a shard.
	Split Level = 4
	// Watch adds the history of changes that watches read.
	Watch Level = 5
	// Transactions adds transactions over any keys and shards.
	Transactions Level = 6
	// Collections adds hashes, sets, sorted sets, lists and streams.
	Collections Level = 7
	// Namespaces adds Redis's databases and namespaces.
	Namespaces Level = 8
	// Deltas adds two things for continuous backups: a hold that keeps the history of changes from being trimmed, and
	// the recording of edits of large collections in that history.
	Deltas Level = 8
	// Modes adds shards that are read-only, or part of a standby.
	Modes Level = 8
	// Renames adds the op that moves a collection to another key with the same hash value, and the op Footprint.
	Renames Level = 8
	// FieldExpiry adds the expiry of the fields of a hash.
	FieldExpiry Level = 8
	// WideTxns lets a transaction compare a key range, and allows more operations in a transaction within one shard.
	WideTxns Level = 8
	// Verify adds the log command that marks the position at which the replicas of a shard compare their data.
	Verify Level = 9
	// Durability adds the records that are needed to change the settings wal.sync and raft.log in a running cluster.
	Durability Level = 9
	// Counters adds the counters of the keys and bytes of namespaces.
	Counters Level = 9
	// Eviction adds the namespaces that are caches, and the command that evicts a key.
	Eviction Level = 9
	// Settings adds Redis's setting notify-keyspace-events to the record of each namespace, including the root
	// namespace.
	Settings Level = 9
	// Repair adds the records that let recoveries and replacements keep data that they cannot prove safe to delete.
	Repair Level = 10
	// Leases adds the records that are needed to change the setting reads.lease in a running cluster.
	Leases Level = 10

	// Newest is the highest level that this build reads and writes.
	Newest = Repair
)

// Of converts a number from a message or a record to a Level. Zero becomes First, because a process that reports no
// level supports only the first level (L7).
func Of[N ~uint16 | ~uint32 | ~uint64](n N) Level {
	return Level(min(max(uint64(n), uint64(First)), math.MaxUint16))
}

// Check returns an error with the remedy if a process is too old for its cluster (L10). Its arguments are the name of
// the process, the highest level that the process supports, and the cluster's level.
func Check(process string, newest, required Level) error {
	if newest >= required {
		return nil
	}
	return fmt.Errorf("%s is too old: it supports feature level %d, and the cluster is at level %d; "+
		"install a release whose --version shows feature level %d or higher", process, newest, required, required)
}
