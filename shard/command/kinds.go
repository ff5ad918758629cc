package command

import (
	"math"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/internal/past"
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
	// Reap removes a key if it has expired and still has the version in Command.Condition. A leader proposes this
	// command for each expired key that it finds in the expiry index.
	Reap
	// Tick changes no key. It only advances the shard's time, by which keys expire, to the time in the log entry.
	Tick
	// RaiseLevel raises the shard's feature level to Number (L3). It has no key.
	RaiseLevel
	// SetBit sets the bit at offset Command.Number of the key's value if Command.Value is "1", and otherwise clears
	// the bit. Bit 0 is the highest bit of the first byte. A value that is too short is padded with zeros. The
	// outcome reports the old bit.
	SetBit
	// Txn is a transaction within one shard (T1). It runs its "then" branch if all its comparisons hold, and
	// otherwise its "else" branch. Command.Parts returns the comparisons and both branches.
	Txn
	// Compare is a comparison inside a Txn. It tests Command.Condition on the key.
	Compare
	// Read returns the key's record inside a Txn. The value is included only if Command.ReturnPrevious is set.
	Read
	// Mark begins a shard split. When a store applies it, the store starts to copy the shard's data for the child
	// shards (S7). The command has no key, and Command.Value describes the split. It is rejected as outdated if the
	// shard's fence is above Command.Fence, or if Command.Number is not the log index of the current Raft
	// configuration.
	Mark
	// EndShard completes a split, and is the last command that the parent shard executes. The child shards start from
	// the parent's state at this entry (S12). The command is rejected if its fence or its Raft configuration index is
	// outdated.
	EndShard
	// FeedSet controls the shard's change history, which watches and backups read (F3). If Command.Number is 1,
	// recording starts, and if it is 0, recording stops. Any other number is a time until which the shard must keep
	// the history; see HeldUntil. The command has no key.
	FeedSet
	// FeedTrim deletes the oldest records of the shard's change history: those whose record number is below
	// Command.Number (F4).
	FeedTrim
	// LargeTxn is a Txn with higher limits, such as MaxTxnOps (X16). It may set Command.Quiet, which omits the
	// results of its writes.
	LargeTxn
	// TxnPrepare stores one shard's part of a transaction over several shards, and locks its keys (X3).
	// Command.Writes holds the comparisons and both branches, as in a Txn.
	TxnPrepare
	// TxnDecide commits or aborts an attempt at a transaction over several shards. It runs in just one of those
	// shards, called the home. A commit also executes the transaction's operations in that shard (X4).
	TxnDecide
	// TxnFinish executes or drops the part of a transaction that TxnPrepare has stored in this shard (X5).
	TxnFinish
	// TxnAbort aborts an attempt at a transaction, unless the attempt has already committed or aborted. It returns
	// the final decision (X7).
	//
	// Its Session is copied from the attempt's TxnDecide command, so that the shard can find the outcome of that
	// TxnDecide. TxnAbort stores no outcome of its own in the session.
	TxnAbort
	// TxnForget cleans up after transactions over several shards. One of the shards stores the decision that a
	// transaction has committed. TxnForget deletes that decision once all the shards have durably finished the
	// transaction (X8).
	TxnForget
	// Collection runs the op that is encoded in Command.Value on the key's collection (C6). A router that has already
	// run the op in a job puts the checksum of the reply into Command.Number. The command is then refused if the
	// shard's reply differs. Zero means no check.
	Collection
	// CollectionRead runs a read-only op on a collection, inside a Txn.
	CollectionRead
	// Reclaim deletes tree nodes that no collection uses any more. Such nodes are listed in garbage records, and
	// Command.Value holds the keys of the records to process (C8). The command has no key of its own.
	Reclaim
	// SetMode makes the shard read-write, read-only or a standby. Command.Value holds the encoded Mode. All later
	// writes get versions above Command.Number (B12). If Command.Value is empty, the command only reports the current
	// mode. It has no key.
	SetMode
	// CompareRange is a comparison inside a LargeTxn, which tests that a range of keys is unchanged (X30). It covers
	// the unexpired records from Command.Key to Command.Value, both included. Their count must equal Command.Number,
	// and the sum of their versions must equal Command.Condition.Version.
	CompareRange
	// Verify is the entry at which each store computes a hash of a range of the shard's data (R49). Command.Value
	// describes the range. The command has no key, and changes no record.
	Verify
	// Count adds a shard's existing data to the key and byte counters of its namespaces. It is needed for data that
	// was written before the shard had counters (R55). Each command continues where the last one stopped, and reads
	// about Command.Number bytes. It has no key.
	Count
	// Evict removes a key to make room in a namespace that is used as a cache. It does so only if the key still has
	// the version in Command.Condition (R58).
	Evict
	// ResetTime sets the shard's time back to Command.Number (R86). It has no key.
	ResetTime
	// TxnPiece carries a [Piece]. Command.Key is any key of the transaction (X34).
	TxnPiece
	// SetGate sets the [Gate] in Command.Value. All later writes get versions above Command.Number (G3). It has no key.
	SetGate
	// EndRedating ends the pass that sets expiries back after the reset from the time Command.Number (R86). It has no key.
	EndRedating
	// CompareCount is a comparison inside a LargeTxn or a part. It holds if [Command.Key, Command.Value) has
	// Command.Number unexpired records. An empty bound leaves that end open (X36).
	CompareCount
	// FeedKeepValues makes the shard record its changes and keep their values if Command.Number is 1. If it is 0, the
	// shard keeps no further values (F24). It has no key.
	FeedKeepValues
	// FeedTrimValues deletes the kept values whose numbers are below Command.Number (F25). It has no key.
	FeedTrimValues
	// SetFreeze takes the [FreezeStep] in Command.Number in the namespace of Command.Key. Command.FreezeID names the
	// freeze (X59).
	SetFreeze
	// Etcd runs the encoded command in Command.Value on the etcd whose head is Command.Key. It may change any record of
	// that etcd, and cannot be part of a batch or a transaction. Package shard/etcd defines what it does.
	Etcd
	// SetMajoritySync sets the stage of the shard's [MajoritySync] to Command.Number (R96). It has no key.
	SetMajoritySync
)

// kinds holds the properties of each kind of command, such as how it is encoded and which feature level it needs.
var kinds = [math.MaxUint8 + 1]struct {
	level    level.Level // level is the feature level that introduced the kind. It is zero if there is no such kind.
	name     string      // the label in metrics and logs; empty unless the kind is a client's write of one key
	operands operands
	rewrites bool // set if the command may store the key's whole existing value again, as Append does
	// perByte is nonzero if Command.Number is an offset into the key's value. Dividing the offset by perByte converts
	// it to bytes. It is 1 for SetRange, and 8 for SetBit.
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
	RaiseLevel:     {level: past.Replicated, operands: signedNumber},
	SetBit:         {level: past.Replicated, name: "set_bit", operands: numberAndValue, rewrites: true, perByte: 8},
	Txn:            {level: past.Txn, operands: numberAndWrites, rewrites: true},
	Compare:        {level: past.Txn},
	Read:           {level: past.Txn},
	Mark:           {level: past.Split, operands: planAndValue},
	EndShard:       {level: past.Split, operands: planAndValue},
	FeedSet:        {level: past.Watch, operands: signedNumber},
	FeedTrim:       {level: past.Watch, operands: signedNumber},
	LargeTxn:       {level: past.Transactions, operands: stepAndWrites, rewrites: true},
	TxnPrepare:     {level: past.Transactions, operands: stepAndWrites, rewrites: true},
	TxnDecide:      {level: past.Transactions, operands: stepAndWrites, rewrites: true},
	TxnFinish:      {level: past.Transactions, operands: stepOnly, rewrites: true},
	TxnAbort:       {level: past.Transactions, operands: stepOnly},
	TxnForget:      {level: past.Transactions, operands: stepOnly},
	Collection:     {level: past.Collections, name: "collection", operands: numberAndValue, rewrites: true},
	CollectionRead: {level: past.Collections, operands: valueOnly},
	Reclaim:        {level: past.Collections, operands: valueOnly},
	SetMode:        {level: past.Modes, operands: numberAndValue},
	CompareRange:   {level: past.WideTxns, operands: numberAndValue},
	Verify:         {level: past.Verify, operands: valueOnly},
	Count:          {level: past.Counters, operands: signedNumber},
	Evict:          {level: past.Eviction},
	ResetTime:      {level: past.Clocks, operands: signedNumber},
	TxnPiece:       {level: past.Large, operands: numberAndValue, rewrites: true},
	SetGate:        {level: past.Spread, operands: numberAndValue},
	EndRedating:    {level: past.TimeJumps, operands: signedNumber},
	CompareCount:   {level: past.Ranges, operands: numberAndValue},
	FeedKeepValues: {level: past.WholeCommits, operands: signedNumber},
	FeedTrimValues: {level: past.WholeCommits, operands: signedNumber},
	SetFreeze:      {level: past.Freezes, operands: signedNumber},
	Etcd:           {level: past.Etcd, name: "etcd", operands: valueOnly, rewrites: true},

	SetMajoritySync: {level: level.MajoritySync, operands: signedNumber},
}

// operands says which fields of a Command are encoded after its key in a log entry. Zero means none.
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

// HasBranches reports whether commands of this kind hold comparisons, a "then" branch and an "else" branch. All three
// are in Command.Writes, and Command.Parts separates them.
func (k Kind) HasBranches() bool { return k == Txn || kinds[k].operands == stepAndWrites }

// maxWrites returns the largest allowed length of Command.Writes for this kind, at the newest level.
func (k Kind) maxWrites() int {
	if kinds[k].operands == stepAndWrites {
		return MaxPartOps
	}
	return MaxBatch
}

// Name returns the kind's label in metrics and logs. It is empty unless the kind is a client's write of one key.
func (k Kind) Name() string { return kinds[k].name }

// IsWrite reports whether the kind is a client's write of one key.
func (k Kind) IsWrite() bool { return kinds[k].name != "" }

// IsRemoval reports whether the kind removes an expired or evicted key. The shard's leader chooses such keys, not a
// client.
func (k Kind) IsRemoval() bool { return k == Reap || k == Evict }

// RewritesString reports whether commands of this kind may have to rewrite a whole existing string. For example, an
// Append of one byte writes the entire value to the engine again.
func (k Kind) RewritesString() bool {
	return kinds[k].rewrites && k.IsWrite() && k != Collection && k != Etcd
}

// IsRead reports whether k is one of the two read operations that a Txn can contain.
func (k Kind) IsRead() bool { return k == Read || k == CollectionRead }

// IsComparison reports whether the kind decides which branch a transaction runs.
func (k Kind) IsComparison() bool { return k == Compare || k.IsRange() }

// IsRange reports whether the kind compares a range of keys.
func (k Kind) IsRange() bool { return k == CompareRange || k == CompareCount }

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
