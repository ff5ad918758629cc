// Package layout names what depends on where an application's keys lie: in one shard, or spread over all (X44).
//
// It is the one source of the limits that only spread keys have. Routers enforce them, and note the calls of a namespace of
// one shard that would exceed them. The dry run of a spreading lists them, and tests compare them with the reference.
//
//	to change                                             edit
//	a limit; the uses of keys that call for a hash tag    layout.go
//	what the ranges of a transaction cost                 ranges.go
//	which transactions read too much in both branches     branches.go
//
// The package has no state.
package layout

import (
	"bytes"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// Limit bounds a call whose keys have no common tag. A namespace of one shard allows more.
type Limit struct {
	Calls string
	// Unit says what Allowed counts. It identifies the limit in the routers' reports.
	Unit    string
	Allowed int
}

// MaxCommitBytes is what the commit of a Redis job may send to one shard, unless all its keys have one hash.
const MaxCommitBytes = command.MaxBatchBytes - 256<<10

// spareBytes is what a response to TxnPrepare has left beside the most that a branch may return.
const spareBytes = write.MaxPreparedBytes - command.MaxTxnReturned

const (
	transactions = "a transaction of gRPC or HTTP"
	jobs         = "a script, MULTI or Redis command"
	renames      = "RENAME"
)

// The limits of gRPC and HTTP.
var (
	// RangeCopies is as much as the smallest store holds of one wide transaction (X52), less the transaction's keys and
	// values. That store may have a replica of every shard.
	RangeCopies = Limit{transactions, "bytes of ranges, counted once for each shard", 48 << 20}
	// ElseReads share a shard's response to TxnPrepare with the results of the other branch.
	ElseReads = Limit{transactions, "bytes that the else branch reads in a shard in which both branches read", spareBytes}
	// OldValues go into the same response, in case another shard rolls the branch back. No router sees them in a namespace of
	// one shard, so there is no [Excess] of this limit.
	OldValues = Limit{transactions, "bytes of old values in one shard, of keys that a branch reads after it has changed them", spareBytes}
)

// The limits of Redis (X50, X54).
var (
	ShardBytes      = Limit{jobs, "bytes written to one shard", MaxCommitBytes}
	ShardWork       = Limit{jobs, "bytes of work in one shard", command.MaxWideWork}
	CollectionWork  = Limit{jobs, "bytes of work to store one collection", command.MaxOutput}
	CollectionBytes = Limit{jobs, "bytes that one write of a collection reads or returns", MaxCommitBytes}
	RenamedBytes    = Limit{renames, "bytes of a renamed collection or string", MaxCommitBytes}
	// RenamedMembers is about how many a commit copies within command.MaxOutput.
	RenamedMembers = Limit{renames, "members of a renamed sorted set", 60_000}
)

// Limits lists all limits.
func Limits() []Limit {
	return []Limit{RangeCopies, ElseReads, OldValues, ShardBytes, ShardWork, CollectionWork, CollectionBytes, RenamedBytes, RenamedMembers}
}

// Excess is a call in a namespace of one shard that would exceed a limit if the namespace were spread.
type Excess struct {
	// Key is any full key of the call.
	Key   []byte
	Limit Limit
	Size  int
}

// KeyUse is a kind of Redis call with which job queues use several keys together. Such a call needs a transaction over shards
// once the keys are spread.
type KeyUse string

// These are values of pdpb.RangeUse.Kind.
const (
	Scripts       KeyUse = "scripts with keys of several tags"
	Multis        KeyUse = "MULTI with keys of several tags"
	QueueCommands KeyUse = "commands on lists, sorted sets or streams of several tags"
)

// IsKeyUse reports whether a pdpb.RangeUse.Kind is a [KeyUse].
func IsKeyUse(kind string) bool {
	use := KeyUse(kind)
	return use == Scripts || use == Multis || use == QueueCommands
}

// StayTogether reports whether full keys of one namespace have the same hash in either layout.
func StayTogether(keys [][]byte) bool {
	tagOf := func(full []byte) []byte {
		_, rest, _ := keyspace.CutNamespace(full)
		return partition.Tag(rest)
	}
	for i := 1; i < len(keys); i++ {
		if !bytes.Equal(tagOf(keys[i]), tagOf(keys[0])) {
			return false
		}
	}
	return true
}
