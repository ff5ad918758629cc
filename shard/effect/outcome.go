package effect

import (
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// Outcome is the result of applying a command. Every write in progress holds one, so its fields
// are no wider than their limits need.
type Outcome struct {
	// Applied is false if a condition did not hold or the command was refused; then nothing changed.
	Applied bool
	// Existed says whether the key was there before; false for a Put that did not have to look.
	Existed bool
	Refusal Refusal
	// Else says that a comparison of a Txn did not hold.
	Else bool

	// Each field of this group is used only by the kinds of command that its comment names. The method Result packs
	// the fields of one kind.
	OldBit    uint8             // SetBit: the bit before the write
	Type      collection.Type   // Read, CollectionRead: the type of the record
	OpRefused collection.Reason // Collection: why its reply is an error
	// Length is the length of the value after an Append, a SetRange or a read. For Reclaim it is the number of
	// garbage records whose nodes are now all deleted.
	Length   uint32
	Deleted  uint32 // DeleteRange: the number of live keys removed; Reclaim: the number of nodes removed
	FailedOp uint32 // Txn: the index of the operation that caused the rollback
	// FailedHash is the hash of the key whose comparison has failed, for a LargeTxn or one shard's part of a
	// transaction (X18).
	FailedHash partition.Hash
	Sum        int64  // Increment: the new value
	FloatSum   string // IncrementFloat: the new value
	// Reply is the collection.Reply of a Collection command, unless the command came with a checksum of its reply.
	// For SetMode it is the encoded mode.
	Reply     string
	ResumeKey string // DeleteRange: the key at which to continue; empty if the range is done
	Time      uint64 // Txn: the time from which the TTLs of its reads count

	// Version and Expiry are those of the record after the command; an Expiry of 0 means never.
	Version, Expiry uint64
	// Previous is the former record, if the command requested it or the command's condition did not hold. For a
	// CollectionRead, Previous.Value is the op's reply.
	Previous *keys.Record
	// Omitted is the length of Previous.Value if OmitValue has dropped that value, which happens when no response
	// will carry it.
	Omitted uint32
	// Writes are the outcomes of a Batch, or of the branch that a Txn ran. See Operations.
	Writes []Outcome
	// Step is set for TxnPrepare, TxnDecide and TxnAbort, and with the refusal Locked.
	Step *StepOutcome
}

// AnyKind is passed to Result and SetResult for a single-key operation of unknown kind.
const AnyKind command.Kind = 0

// Result packs the fields that the given kind of command uses into one number and one text. Sessions store results in
// this form, and messages carry them in it.
func (o *Outcome) Result(kind command.Kind) (number int64, text string) {
	switch kind {
	case command.SetBit:
		return int64(o.OldBit), ""
	case command.Append, command.SetRange, command.Read, command.CollectionRead:
		return int64(o.Type)<<32 | int64(o.Length), ""
	case command.Collection:
		return int64(o.OpRefused), o.Reply
	case command.DeleteRange:
		return int64(o.Deleted), o.ResumeKey
	case command.Txn, command.LargeTxn, command.TxnDecide:
		return int64(o.FailedHash)<<32 | int64(o.FailedOp), ""
	case AnyKind: // only the fields of one kind are nonzero
		return o.Sum + int64(o.Type)<<32 + int64(o.Length) + int64(o.OldBit) + int64(o.OpRefused), o.FloatSum + o.Reply
	case command.Increment:
		return o.Sum, ""
	case command.IncrementFloat:
		return 0, o.FloatSum
	default:
		return 0, ""
	}
}

// SetResult is the inverse of Result.
func (o *Outcome) SetResult(kind command.Kind, number int64, text string) {
	switch kind {
	case command.SetBit:
		o.OldBit = uint8(number)
	case command.Append, command.SetRange, command.Read, command.CollectionRead:
		o.Length, o.Type = uint32(number), collection.Type(number>>32)
	case command.Collection:
		o.OpRefused, o.Reply = collection.Reason(number), text
	case command.DeleteRange:
		o.Deleted, o.ResumeKey = uint32(number), text
	case command.Txn, command.LargeTxn, command.TxnDecide:
		o.FailedOp, o.FailedHash = uint32(number), partition.Hash(number>>32)
	case AnyKind:
		o.Sum, o.FloatSum = number, text
	case command.Increment:
		o.Sum = number
	case command.IncrementFloat:
		o.FloatSum = text
	default: // the kind has no result
	}
}

// Operations returns the operations of c whose outcomes are in o.Writes.
func (o *Outcome) Operations(c *command.Command) []command.Command {
	switch {
	case !c.Kind.HasBranches():
		return c.Writes
	case c.Quiet:
		return onlyReads(c.Branch(o.Else))
	}
	return c.Branch(o.Else)
}

// OmitValue drops o.Previous.Value. The method BytesReturned still counts the dropped bytes.
func (o *Outcome) OmitValue() {
	if o.Previous == nil || len(o.Previous.Value) == 0 {
		return
	}
	was := *o.Previous
	o.Omitted, was.Value = uint32(len(was.Value)), nil
	o.Previous = &was
}

// BytesReturned returns the total size of the replies and previous values in the outcome. It includes the values that
// OmitValue has dropped.
func (o *Outcome) BytesReturned() (bytes int) {
	bytes = len(o.Reply) + int(o.Omitted)
	if o.Previous != nil {
		bytes += len(o.Previous.Value)
	}
	for i := range o.Writes {
		bytes += o.Writes[i].BytesReturned()
	}
	if o.Step != nil {
		bytes += o.Step.Then.bytesReturned() + o.Step.Otherwise.bytesReturned()
	}
	return bytes
}

// Refusal says why a command could not be executed, for a reason other than its condition. Zero means that it was not
// refused. Sessions store the numeric values, so add new values only at the end.
type Refusal uint8

const (
	NotInteger Refusal = iota + 1
	NotNumber
	Overflow // the result of an increment is out of range
	TooLarge // the value would exceed MaxValue
	// SessionExpired: an earlier attempt may have been applied; this one was not.
	SessionExpired
	// BatchTooLarge: the batch would write more than MaxOutput bytes of values.
	BatchTooLarge
	// EntryBudgetExceeded: earlier commands of the log entry have reached MaxOutput, or the limit on stored outcomes
	// (C12). This command had no effect and may be retried.
	EntryBudgetExceeded
	// AboveLevel: the entry needs a higher feature level than the shard has.
	AboveLevel
	// TxnTooLarge: the Txn would exceed MaxOutput, MaxTxnReturned or MaxTxnRead.
	TxnTooLarge
	// Unsupported: the evaluator does not know the kind of the command, or of one of its conditions.
	Unsupported
	// ShardEnded: the shard has split, and the command comes after the EndShard entry in its log.
	ShardEnded
	// Locked: a prepared transaction has locked a key of the command. The command was not executed and may be retried
	// (X6). Outcome.Step has the lock.
	Locked
	// TxnsFull: the shard has reached its limit on prepared transactions or on stored commit decisions (X3).
	TxnsFull
	// PartGone: the TxnPrepare is a late duplicate. This shard has already finished its part of the transaction
	// (X10).
	PartGone
	// WrongType: the write needs a string, and the key holds a collection (C23).
	WrongType
	// InvalidOp: the op on a collection is malformed, exceeds a limit, or is a write inside a CollectionRead (C5).
	InvalidOp
	// ReplyDiffers: the reply of an op does not have the checksum that the command expects (C15).
	ReplyDiffers
	// ResultNotKept: the command writes a collection, and its outcome is too large to store in a session. The command
	// was rolled back (C12).
	ResultNotKept
	// ReadOnly and Standby: the shard's mode allows no client to write (B12).
	ReadOnly
	Standby
	// StaleStandby: the write replicates data to a standby cluster, but the shard is not in standby mode, or its mode
	// has a different epoch than the write (B13).
	StaleStandby
)
