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
	// First is the lowest feature level. Releases that predate feature levels use its formats. The further levels up to
	// the floor are named in shard/internal/past, because only the applying of old entries may depend on them.
	First Level = 1

	// Flushes lets one transaction delete ranges of any size.
	Flushes Level = 16
	// LeaderWeights lets a store's record have a weight for leaders, which older placement drivers would ignore.
	LeaderWeights Level = 16
	// MajoritySync lets a shard record in its log that only writes which a majority has synced are acknowledged.
	MajoritySync Level = 16
	// ColdStarts lets a leader raise the versions and revisions when all voters have restarted.
	ColdStarts Level = 16
	// Leases lets a key be a lease, and a leader extend leases after an interruption.
	Leases Level = 16
	// FreezeScopes lets a freeze cover only some ranges of its namespace, and name its user.
	FreezeScopes Level = 16
	// EtcdCopies bounds the values that one Txn of an etcd stores again.
	EtcdCopies Level = 16
	// DeletedEntries lets an etcd store the entries of deleted keys apart from those of existing ones.
	DeletedEntries Level = 16
	// DividedEtcds lets an etcd spread long work over many entries.
	DividedEtcds Level = 16
	// StagedCommits lets a store write a large entry in several batches, which its next start may have to undo.
	StagedCommits Level = 16
	// StringDrafts lets each piece of a large string, or of a large edit, write its own nodes.
	StringDrafts Level = 16
	// MovedHomes lets a session's outcome name another shard as the home of a transaction, which older routers would not follow.
	MovedHomes Level = 16

	// Oldest is the floor: the lowest level at which this build serves. It applies the entries of all lower levels, and
	// raises a cluster to the floor before it serves anything.
	Oldest Level = 15
	// Newest is the highest level that this build reads and writes.
	Newest = MajoritySync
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
