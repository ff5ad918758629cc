package command

import (
	"math"

	"github.com/miruvor/miruvor/internal/level"
)

// Kind is what a command does.
type Kind uint8

const (
	// Put stores Value under Key.
	Put Kind = iota + 1
	// Delete removes Key.
	Delete
	// Increment adds Number to the decimal integer under Key; an absent key
	// counts as 0.
	Increment
	// RaiseFence raises the shard's fence to Command.Fence, which invalidates the membership changes that carry a
	// lower fence. The command has no key.
	RaiseFence
	// IncrementFloat adds the decimal number in Value; an absent key counts as 0.
	IncrementFloat
	// Append appends Value to the value of Key.
	Append
	// SetRange writes Value into the value of Key at offset Number.
	SetRange
	// Expire sets the expiry of the key to Command.Expiry, if the condition in Command.When holds.
	Expire
	// Batch applies the commands in Command.Writes in order. If Command.Atomic is set, it applies all of them or
	// none.
	Batch
	// DeleteRange removes the first keys in the range [Command.Key, Command.Value). It removes at most Command.Number
	// keys. An empty bound leaves that end of the range open.
	DeleteRange
	// Reap removes the record under Key if it has expired and still has the version in the Condition. A leader
	// proposes it for the records that it finds in the index of expiries.
	Reap
	// Tick only advances the time of the shard.
	Tick
	// RaiseLevel raises the shard's feature level to Number (L3). It has no key.
	RaiseLevel
	// SetBit sets the bit at offset Command.Number of the key's value if Command.Value is "1", and otherwise clears
	// the bit. Bit 0 is the highest bit of the first byte. A value that is too short is padded with zeros. The
	// outcome reports the old bit.
	SetBit
	// Txn runs one of two branches, depending on its comparisons (T1). See Parts.
	Txn
	// Compare is a comparison inside a Txn. It tests Command.Condition on the key.
	Compare
	// Read returns the key's record inside a Txn. The value is included only if Command.ReturnPrevious is set.
	Read
	// Mark is the entry at which the stores copy a shard that is being split (S7). It has no key, and Command.Value
	// describes the split. The command is rejected if the shard's fence is above Command.Fence, or if the log index
	// of the shard's Raft configuration differs from Command.Number.
	Mark
	// EndShard ends a shard that is being split. The child shards begin with the state at this entry (S12). The
	// command is rejected under the same conditions as Mark.
	EndShard
	// FeedSet starts to record changes if Number is 1, and stops if it is 0 (F3). Any other Number is a time until
	// which the shard must keep its change history; see HeldUntil. The command has no key.
	FeedSet
	// FeedTrim deletes the oldest records of the shard's change history, which are those below Command.Number (F4).
	FeedTrim
	// LargeTxn is a Txn with higher limits, such as MaxTxnOps (X16). It may set Command.Quiet, which omits the
	// results of its writes.
	LargeTxn
	// TxnPrepare stores one shard's part of a transaction over several shards, and locks its keys (X3). Its Writes
	// are as in a Txn.
	TxnPrepare
	// TxnDecide commits or aborts an attempt at a transaction. It runs in the deciding shard, the home, and a
	// commit also executes that shard's part (X4).
	TxnDecide
	// TxnFinish executes or drops the part of a transaction that TxnPrepare has stored in this shard (X5).
	TxnFinish
	// TxnAbort returns the decision on an attempt at a transaction. If there is no decision yet, it aborts the
	// attempt (X7). The command carries the same Session as the attempt's TxnDecide, and only reads that session.
	TxnAbort
	// TxnForget deletes the stored commit decisions of transactions (X8).
	TxnForget
	// Collection runs the op that is encoded in Command.Value on the key's collection (C6). If Command.Number is not
	// zero, the op's reply must have that checksum.
	Collection
	// CollectionRead runs a read-only op on a collection, inside a Txn.
	CollectionRead
	// Reclaim deletes the tree nodes of collections that no longer exist. Command.Value holds the keys of the garbage
	// records that list these collections (C8). The command has no key of its own.
	Reclaim
	// SetMode gives the shard the Mode that is encoded in Command.Value, and raises the shard's version to at least
	// Command.Number (B12). If the value is empty, the command only reports the current mode. It has no key.
	SetMode
	// CompareRange is a comparison inside a LargeTxn. It tests the live records from Command.Key to Command.Value,
	// both included. Their count must equal Command.Number, and their versions must add up to the version in
	// Command.Condition (X30).
	CompareRange
	// Verify is the entry at which each store computes a hash of a range of the shard's data (R49). Command.Value
	// describes the range. The command has no key, and changes no record.
	Verify
	// Count builds the key counters of a shard that held data before it had counters (R55). Each Count command counts
	// the next records, up to about Command.Number bytes. It has no key.
	Count
	// Evict removes a key from a cache, if the key still has the version in Command.Condition (R58).
	Evict
)

// kinds defines each Kind for the codec, validation, feature levels and routers.
var kinds = [math.MaxUint8 + 1]struct {
	level    level.Level // level is the feature level that introduced the kind. It is zero if there is no such kind.
	name     string      // the label in metrics and logs; empty unless the kind is a client's write of one key
	operands operands
	rewrites bool // set if the command may write the key's whole old value again
	// perByte is nonzero if Number is a position in the value. It is the number of positions in one byte, such as 8
	// for a bit offset.
	perByte int64
}{
	Put:            {level: level.First, name: "put", operands: valueOnly},
	Delete:         {level: level.First, name: "delete"},
	Increment:      {level: level.First, name: "increment", operands: signedNumber},
	RaiseFence:     {level: level.First, operands: fenceOnly},
	IncrementFloat: {level: level.First, name: "increment_float", operands: valueOnly},
	Append:         {level: level.First, name: "append", operands: valueOnly, rewrites: true},
	SetRange:       {level: level.First, name: "set_range", operands: numberAndValue, rewrites: true, perByte: 1},
	Expire:         {level: level.First, name: "expire", operands: whenOnly, rewrites: true},
	Batch:          {level: level.First, operands: writesOnly, rewrites: true},
	DeleteRange:    {level: level.First, operands: numberAndValue},
	Reap:           {level: level.First},
	Tick:           {level: level.First},
	RaiseLevel:     {level: level.Replicated, operands: signedNumber},
	SetBit:         {level: level.Replicated, name: "set_bit", operands: numberAndValue, rewrites: true, perByte: 8},
	Txn:            {level: level.Txn, operands: numberAndWrites, rewrites: true},
	Compare:        {level: level.Txn},
	Read:           {level: level.Txn},
	Mark:           {level: level.Split, operands: planAndValue},
	EndShard:       {level: level.Split, operands: planAndValue},
	FeedSet:        {level: level.Watch, operands: signedNumber},
	FeedTrim:       {level: level.Watch, operands: signedNumber},
	LargeTxn:       {level: level.Transactions, operands: stepAndWrites, rewrites: true},
	TxnPrepare:     {level: level.Transactions, operands: stepAndWrites, rewrites: true},
	TxnDecide:      {level: level.Transactions, operands: stepAndWrites, rewrites: true},
	TxnFinish:      {level: level.Transactions, operands: stepOnly, rewrites: true},
	TxnAbort:       {level: level.Transactions, operands: stepOnly},
	TxnForget:      {level: level.Transactions, operands: stepOnly},
	Collection:     {level: level.Collections, name: "collection", operands: numberAndValue, rewrites: true},
	CollectionRead: {level: level.Collections, operands: valueOnly},
	Reclaim:        {level: level.Collections, operands: valueOnly},
	SetMode:        {level: level.Modes, operands: numberAndValue},
	CompareRange:   {level: level.WideTxns, operands: numberAndValue},
	Verify:         {level: level.Verify, operands: valueOnly},
	Count:          {level: level.Counters, operands: signedNumber},
	Evict:          {level: level.Eviction},
}

// operands selects the fields that follow the key in an entry; zero means none.
type operands uint8

const (
	valueOnly operands = iota + 1
	signedNumber
	numberAndValue
	whenOnly
	fenceOnly
	writesOnly
	numberAndWrites
	planAndValue
	stepOnly
	stepAndWrites
)

// HasBranches reports whether the field Writes of such a command holds comparisons and two branches, which
// Command.Parts separates.
func (k Kind) HasBranches() bool { return k == Txn || kinds[k].operands == stepAndWrites }

// maxWrites returns the largest allowed length of Command.Writes for this kind.
func (k Kind) maxWrites() int {
	switch {
	case k == LargeTxn:
		return MaxWideOps
	case kinds[k].operands == stepAndWrites:
		return MaxTxnOps
	}
	return MaxBatch
}

// Name returns the kind's label in metrics and logs. It is empty unless the kind is a client's write of one key.
func (k Kind) Name() string { return kinds[k].name }

// IsWrite reports whether the kind is a client's write of one key.
func (k Kind) IsWrite() bool { return kinds[k].name != "" }

// IsRemoval reports whether the kind removes a key that the shard's leader has chosen.
func (k Kind) IsRemoval() bool { return k == Reap || k == Evict }

// RewritesString reports whether the kind is a write that may store its key's whole string again, as Append does.
func (k Kind) RewritesString() bool { return kinds[k].rewrites && k.IsWrite() && k != Collection }

// IsRead reports whether the kind is an operation of a Txn that only reads.
func (k Kind) IsRead() bool { return k == Read || k == CollectionRead }

// IsComparison reports whether the kind decides which branch a transaction runs.
func (k Kind) IsComparison() bool { return k == Compare || k == CompareRange }

// Kinds lists every kind, ascending.
func Kinds() (all []Kind) {
	for k := range kinds {
		if kinds[k].level != 0 {
			all = append(all, Kind(k))
		}
	}
	return all
}

// Names returns the names of all kinds that have a name.
func Names() (names []string) {
	for k := range kinds {
		if name := kinds[k].name; name != "" {
			names = append(names, name)
		}
	}
	return names
}

// Level is the feature level that introduced the kind, or zero if it is unknown.
func (k Kind) Level() level.Level { return kinds[k].level }

// Offset converts a Command.Number to the byte offset in the value at which the command writes. It returns zero for
// kinds whose Number is not a position.
func (k Kind) Offset(number int64) int64 {
	if perByte := kinds[k].perByte; perByte > 0 {
		return number / perByte
	}
	return 0
}
