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

	// Each field of this group belongs to the kinds that it names. See Result.
	OldBit    uint8             // SetBit
	Type      collection.Type   // Read, CollectionRead: of the record
	OpRefused collection.Reason // Collection: why its reply is an error
	// Length is the length of the value after an Append, a SetRange or a read. For Reclaim it counts the garbage
	// records that are finished.
	Length   uint32
	Deleted  uint32 // DeleteRange: the live keys that it removed; Reclaim: the nodes
	FailedOp uint32 // Txn: the index of the operation that rolled it back
	// FailedHash is the hash of the key whose comparison has failed, for a LargeTxn or one shard's part of a
	// transaction (X18).
	FailedHash partition.Hash
	Sum        int64  // Increment
	FloatSum   string // IncrementFloat
	// Reply is the collection.Reply of a Collection command, unless the command came with a checksum of its reply.
	// For SetMode it is the encoded mode.
	Reply     string
	ResumeKey string // DeleteRange: where the rest begins; empty at the end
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

// AnyKind stands for an operation on one key whose kind is not known, in Result and SetResult.
const AnyKind command.Kind = 0

// Result returns the fields that belong to a kind as one number and one text, which is how
// sessions store them and how messages carry them.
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

// OmitValue drops the value of Previous. BytesReturned stays the same.
func (o *Outcome) OmitValue() {
	if o.Previous == nil || len(o.Previous.Value) == 0 {
		return
	}
	was := *o.Previous
	o.Omitted, was.Value = uint32(len(was.Value)), nil
	o.Previous = &was
}

// BytesReturned is the size of the previous values, omitted or not, and the replies in the outcome.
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
	Overflow // the sum leaves the range
	TooLarge // the value would exceed MaxValue
	// SessionExpired: an earlier attempt may have been applied; this one was not.
	SessionExpired
	// BatchTooLarge: the batch would write more than MaxOutput bytes of values.
	BatchTooLarge
	// EntryBudgetExceeded: earlier commands of the entry used up MaxOutput, or the room for
	// outcomes (C12). This one had no effect and may be retried.
	EntryBudgetExceeded
	// AboveLevel: the entry needs a higher feature level than the shard has.
	AboveLevel
	// TxnTooLarge: the Txn would exceed MaxOutput, MaxTxnReturned or MaxTxnRead.
	TxnTooLarge
	// Unsupported: the evaluator does not know the kind of the command, or of one of its conditions.
	Unsupported
	// ShardEnded: the command follows the end of a shard that has split.
	ShardEnded
	// Locked: a prepared transaction has locked a key of the command. The command was not executed and may be retried
	// (X6). Outcome.Step has the lock.
	Locked
	// TxnsFull: the shard holds as many parts or decisions as it may (X3).
	TxnsFull
	// PartGone: the TxnPrepare is a late duplicate, whose part has been finished (X10).
	PartGone
	// WrongType: the write needs a string, and the key holds a collection (C23).
	WrongType
	// InvalidOp: the op on a collection is malformed or breaks a limit, or it writes in a read (C5).
	InvalidOp
	// ReplyDiffers: the reply of an op does not have the checksum that came with it (C15).
	ReplyDiffers
	// ResultNotKept: the command writes a collection, and its outcome is too large for a session. It
	// was rolled back (C12).
	ResultNotKept
	// ReadOnly and Standby: the shard's mode allows no client to write (B12).
	ReadOnly
	Standby
	// StaleStandby: the write is a standby's, and the shard has another mode or epoch (B13).
	StaleStandby
)
