package effect

import (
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

	// Each field of this group belongs to the kinds that it names. See Result.
	OldBit     uint8          // SetBit
	Length     uint32         // Append, SetRange, Read: of the value afterwards
	Deleted    uint32         // DeleteRange: the live keys that it removed
	FailedOp   uint32         // Txn: the index of the operation that rolled it back
	FailedHash partition.Hash // LargeTxn and parts: of the key of a comparison that failed (X18)
	Sum        int64          // Increment
	FloatSum   string         // IncrementFloat
	ResumeKey  string         // DeleteRange: where the rest begins; empty at the end
	Time       uint64         // Txn: the time from which the TTLs of its reads count

	// Version and Expiry are those of the record after the command; an Expiry of 0 means never.
	Version, Expiry uint64
	// Previous is the former record, if the command requested it or its condition did not hold.
	Previous *keys.Record
	// Writes are the outcomes of a Batch, or of the branch that a Txn ran. See Operations.
	Writes []Outcome
	// Step is set for TxnPrepare, TxnDecide and TxnAbort, and with the refusal Locked.
	Step *StepOutcome
}

// AnyKind stands for an operation on one key whose kind is not known, in Result and SetResult.
const AnyKind command.Kind = 0

// Result returns the fields that belong to a kind as one number and one text, which is how
// sessions store them and how messages carry them.
func (o *Outcome) Result(kind command.Kind) (number int64, text string) {
	switch kind {
	case command.SetBit:
		return int64(o.OldBit), ""
	case command.Append, command.SetRange, command.Read:
		return int64(o.Length), ""
	case command.DeleteRange:
		return int64(o.Deleted), o.ResumeKey
	case command.Txn, command.LargeTxn, command.TxnDecide:
		return int64(o.FailedHash)<<32 | int64(o.FailedOp), ""
	case AnyKind: // at most one is set
		return o.Sum + int64(o.Length) + int64(o.OldBit), o.FloatSum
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
	case command.Append, command.SetRange, command.Read:
		o.Length = uint32(number)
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

// Operations returns the parts of c to which Writes belong.
func (o *Outcome) Operations(c *command.Command) []command.Command {
	switch {
	case !c.Kind.HasBranches():
		return c.Writes
	case c.Quiet:
		return onlyReads(c.Branch(o.Else))
	}
	return c.Branch(o.Else)
}

// BytesReturned is the size of the previous values in the outcome.
func (o *Outcome) BytesReturned() (bytes int) {
	if o.Previous != nil {
		bytes = len(o.Previous.Value)
	}
	for i := range o.Writes {
		bytes += o.Writes[i].BytesReturned()
	}
	if o.Step != nil {
		bytes += o.Step.Then.bytesReturned() + o.Step.Otherwise.bytesReturned()
	}
	return bytes
}

// Refusal says why a command could not be done, whatever its condition. Zero means none.
// Sessions store the numbers, so a new one goes at the end.
type Refusal uint8

const (
	NotInteger Refusal = iota + 1
	NotNumber
	Overflow // the sum leaves the range
	TooLarge // the value would exceed MaxValue
	// SessionExpired: an earlier attempt may have been applied; this one was not.
	SessionExpired
	// BatchTooLarge: the batch would write more than MaxOutput bytes of values.
	BatchTooLarge
	// EntryBudgetExceeded: earlier commands of the entry used up MaxOutput. This one was not
	// executed and may be retried.
	EntryBudgetExceeded
	// AboveLevel: the entry needs a higher feature level than the shard has.
	AboveLevel
	// TxnTooLarge: the Txn would exceed MaxOutput, MaxTxnReturned or MaxTxnRead.
	TxnTooLarge
	// Unsupported: the evaluator does not know the kind of the command, or of one of its conditions.
	Unsupported
	// ShardEnded: the command follows the end of a shard that has split.
	ShardEnded
	// Locked: a prepared part holds a key of the command, which was not executed and may be retried
	// (X6). Outcome.Step has the lock.
	Locked
	// TxnsFull: the shard holds as many parts or decisions as it may (X3).
	TxnsFull
	// PartGone: the TxnPrepare is a late duplicate, whose part has been finished (X10).
	PartGone
)
