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
	// RaiseFence invalidates membership changes with a lower Fence. It
	// has no key.
	RaiseFence
	// IncrementFloat adds the decimal number in Value; an absent key counts as 0.
	IncrementFloat
	// Append appends Value to the value of Key.
	Append
	// SetRange writes Value into the value of Key at offset Number.
	SetRange
	// Expire sets the Expiry of Key, if When allows.
	Expire
	// Batch does Writes in their order: with Atomic all of them or none.
	Batch
	// DeleteRange removes the first keys in the range [Key, Value), at most Number of them. An empty bound is open.
	DeleteRange
	// Reap removes the record under Key if it has expired and still has the version in the Condition. A leader
	// proposes it for the records that it finds in the index of expiries.
	Reap
	// Tick only advances the time of the shard.
	Tick
	// RaiseLevel raises the shard's feature level to Number (L3). It has no key.
	RaiseLevel
	// SetBit sets bit Number of the key's value if Value is "1", and clears it
	// otherwise. Bit 0 is the highest of the first byte; a short value grows with
	// zeros. The outcome has the old bit.
	SetBit
	// Txn runs one of two branches, depending on its comparisons (T1). See Parts.
	Txn
	// Compare tests Condition on Key, inside a Txn.
	Compare
	// Read returns the record of Key, inside a Txn; its value only with ReturnPrevious.
	Read
	// Mark is the entry at which the stores copy a shard that is being split (S7). It has no key, and its Value
	// describes the split. The command is rejected if the shard's fence is above Fence, or if the index of the
	// shard's configuration differs from Number.
	Mark
	// EndShard ends a shard, whose children begin with its state (S12). It is rejected like Mark.
	EndShard
	// FeedSet starts to record changes if Number is 1, and stops if it is 0 (F3). Any other Number is a time until
	// which the shard must keep its change history; see HeldUntil. The command has no key.
	FeedSet
	// FeedTrim deletes the oldest records of the history, those below Number (F4).
	FeedTrim
	// LargeTxn is a Txn with higher limits, such as MaxTxnOps (X16). It may be Quiet.
	LargeTxn
	// TxnPrepare stores one shard's part of a transaction over several shards, and locks its keys (X3). Its Writes
	// are as in a Txn.
	TxnPrepare
	// TxnDecide commits or aborts an attempt at a transaction. It runs in the deciding shard, the home, and a
	// commit also executes that shard's part (X4).
	TxnDecide
	// TxnFinish executes or drops a prepared part (X5).
	TxnFinish
	// TxnAbort returns the decision on an attempt, and aborts it if there is none (X7). Its Session
	// is that of the TxnDecide, and is only looked up.
	TxnAbort
	// TxnForget deletes decisions to commit (X8).
	TxnForget
	// Collection runs the op in Value on the collection under Key (C6). Number is the checksum that
	// its reply must have, or zero.
	Collection
	// CollectionRead is Collection for an op that only reads, inside a Txn.
	CollectionRead
	// Reclaim deletes unreachable nodes. Value holds the keys of garbage records (C8). It has no key.
	Reclaim
	// SetMode gives the shard the Mode in Value, and raises its version to at least Number (B12). Without a
	// Value it only reports the mode. It has no key.
	SetMode
	// CompareRange tests the live records from Key to Value, both included, inside a LargeTxn. Their count must
	// equal Number, and their versions must add up to the version in the Condition (X30).
	CompareRange
	// Verify is the entry at which the stores hash a range of the shard (R49). Value describes the range to
	// them. It has no key, and changes no record.
	Verify
	// Count builds the counters of a shard whose data is older than its counters (R55). Each Count command adds the
	// next records, about Number bytes of them. It has no key.
	Count
	// Evict removes Key from a cache, if it has the version of the Condition (R58).
	Evict
)

// kinds defines each Kind for the codec, validation, feature levels and routers.
var kinds = [math.MaxUint8 + 1]struct {
	level    level.Level // that introduced the kind; zero if there is no such kind
	name     string      // see Kind.Name
	operands operands
	rewrites bool // may store the whole old value again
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

// HasBranches reports whether the Writes of the kind are comparisons and two branches. See Parts.
func (k Kind) HasBranches() bool { return k == Txn || kinds[k].operands == stepAndWrites }

// maxWrites bounds the Writes of the kind.
func (k Kind) maxWrites() int {
	switch {
	case k == LargeTxn:
		return MaxWideOps
	case kinds[k].operands == stepAndWrites:
		return MaxTxnOps
	}
	return MaxBatch
}

// Name labels a client's write of one key in metrics and logs. Other kinds have none.
func (k Kind) Name() string { return kinds[k].name }

// IsWrite reports whether the kind is a client's write of one key.
func (k Kind) IsWrite() bool { return kinds[k].name != "" }

// IsRemoval reports whether the kind removes a key that the shard's leader has chosen.
func (k Kind) IsRemoval() bool { return k == Reap || k == Evict }

// RewritesString reports whether the kind is a write that may store the string under its key again.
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

// Names lists every Name.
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

// Offset is the byte at which a command with this Number writes; zero if its
// Number is not a position.
func (k Kind) Offset(number int64) int64 {
	if perByte := kinds[k].perByte; perByte > 0 {
		return number / perByte
	}
	return 0
}
