package effect

import (
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// Outcome is the result of applying a command. Every write in progress holds an Outcome, so the fields use small
// integer types to save memory.
type Outcome struct {
	// Applied is false if a condition did not hold or the command was refused; then nothing changed.
	Applied bool
	// Existed says whether the key existed before the command. It is always false for a plain Put, which does not
	// need to read the key.
	Existed bool
	Refusal Refusal
	// Else is set if a comparison of a Txn did not hold, so that its "else" branch was chosen.
	Else bool

	// The following fields hold results that only some kinds of command produce. The comment on each field names
	// those kinds. Outcome.Result packs these fields, except Time, into one number and one string.
	OldBit    uint8             // SetBit: the bit before the write
	Type      collection.Type   // Read, CollectionRead: the type of the record
	OpRefused collection.Reason // Collection: why the op failed, or zero
	// FailedBecause is the Refusal of the write at FailedOp, in a quiet transaction (X42).
	FailedBecause Refusal
	// Length has two meanings:
	//   - Append, SetRange and reads: the length of the value after the command.
	//   - Reclaim: how many lists of unused B+tree nodes the command has fully deleted.
	Length   uint32
	Deleted  uint32 // DeleteRange: the number of live keys removed; Reclaim: the number of nodes removed
	FailedOp uint32 // Txn: the index of the operation that caused the rollback
	// FailedHash is the hash of the key whose comparison has failed (X18). It is set for a LargeTxn and for a
	// transaction over several shards, but not for a plain Txn.
	FailedHash partition.Hash
	Sum        int64  // Increment: the new value
	FloatSum   string // IncrementFloat: the new value
	// Reply is the encoded reply of a Collection command. It is empty if the router has already computed the reply by
	// running the op in a job. For a SetMode command, Reply holds the encoded mode, and for an Etcd the encoded outcome.
	Reply     string
	ResumeKey string // DeleteRange: the key at which to continue; empty if the range is done
	Time      uint64 // Txn: the shard's time, used to compute the remaining TTLs of the keys read

	// Version and Expiry are those of the record after the command; an Expiry of 0 means never.
	Version, Expiry uint64
	// Previous is the key's record from before the command. It is set if Command.ReturnPrevious is true, or if the
	// command's condition failed.
	//
	// A CollectionRead uses the field for another purpose: Previous.Value holds the op's reply.
	Previous *keys.Record
	// Omitted is the original length of Previous.Value, if OmitValue has discarded that value because the response
	// does not need it.
	Omitted uint32
	// Writes holds the outcomes of the individual operations in a Batch, or in the branch that a Txn ran.
	// Outcome.Operations returns the matching commands.
	Writes []Outcome
	// Step holds the result of a TxnPrepare, TxnDecide or TxnAbort. For a command that was refused as Locked, it
	// describes the lock.
	Step *StepOutcome
}

// AnyKind can be passed to Result and SetResult in place of any kind of single-key operation. It is for callers that
// have an operation's outcome, but not its command.
const AnyKind command.Kind = 0

// Result returns the command's result as one number and one string, whose meaning depends on the kind. For example,
// the number is the new value for an Increment, and the old bit for a SetBit. Messages and stored outcomes carry
// results in this form.
func (o *Outcome) Result(kind command.Kind) (number int64, text string) {
	switch kind {
	case command.SetBit:
		return int64(o.OldBit), ""
	case command.Append, command.SetRange, command.Read, command.CollectionRead:
		return int64(o.Type)<<32 | int64(o.Length), ""
	case command.Collection, command.Etcd:
		return int64(o.OpRefused), o.Reply
	case command.DeleteRange:
		return int64(o.Deleted), o.ResumeKey
	case command.Txn, command.LargeTxn, command.TxnDecide:
		if o.FailedBecause != 0 {
			text = string([]byte{byte(o.FailedBecause)})
		}
		return int64(o.FailedHash)<<32 | int64(o.FailedOp), text
	case AnyKind: // Without the kind, return the sum of the fields. That works because the unused fields are zero.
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
	case command.Collection, command.Etcd:
		o.OpRefused, o.Reply = collection.Reason(number), text
	case command.DeleteRange:
		o.Deleted, o.ResumeKey = uint32(number), text
	case command.Txn, command.LargeTxn, command.TxnDecide:
		o.FailedOp, o.FailedHash = uint32(number), partition.Hash(number>>32)
		if len(text) == 1 {
			o.FailedBecause = Refusal(text[0])
		}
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

// OmitValue drops the value from o.Previous, to keep it out of the response. It saves the value's length in
// o.Omitted, so that the result of BytesReturned does not change.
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

// Refusal says why a command could not be executed. Zero means that it was not refused. A failed condition, such as
// IfAbsent, does not count as a refusal. The numeric values are stored on disk, so add new ones only at the end.
type Refusal uint8

const (
	NotInteger Refusal = iota + 1
	NotNumber
	Overflow // the result of an increment is out of range
	TooLarge // the value would exceed MaxValue
	// SessionExpired: the shard can no longer tell the outcome of earlier attempts at this write. One of them may
	// have been applied. This attempt was not.
	SessionExpired
	// BatchTooLarge: the batch would write more than MaxOutput bytes of values.
	BatchTooLarge
	// EntryBudgetExceeded: earlier commands in the same log entry have used up one of the entry's two budgets. One
	// budget limits work (MaxOutput), and the other limits the size of stored outcomes. This command had no effect
	// and may be retried (C12).
	EntryBudgetExceeded
	// AboveLevel: the entry needs a higher feature level than the shard has.
	AboveLevel
	// TxnTooLarge: the Txn would exceed MaxOutput, MaxTxnReturned, MaxTxnRead or MaxRangeRecords. With
	// Command.StopsAtLimit, any limit of one operation counts too.
	TxnTooLarge
	// Unsupported: the evaluator does not know the kind of the command, or of one of its conditions.
	Unsupported
	// ShardEnded: the shard has split, and the command comes after the EndShard entry in its log.
	ShardEnded
	// Locked: a prepared transaction has locked a key of the command. The command was not executed and may be retried
	// (X6). Outcome.Step has the lock.
	Locked
	// TxnsFull: the shard has reached its limit on prepared transactions or on stored commit decisions (X3), or on
	// transactions in pieces (X34).
	TxnsFull
	// PartGone: the TxnPrepare is a late duplicate. This shard has already finished its part of the transaction
	// (X10).
	PartGone
	// WrongType: the write needs a string, and the key holds a collection (C23).
	WrongType
	// InvalidOp: the op on a collection is malformed, exceeds a limit, or is a write inside a CollectionRead (C5).
	InvalidOp
	// ReplyDiffers: an op's reply differs from the reply that the router got when it ran the op in a job. The two are
	// compared by checksum (C15).
	ReplyDiffers
	// ResultNotKept: a write to a collection was rolled back, because its outcome is too large to store. The shard
	// must store such outcomes so that a retry gets the same reply (C12). A command with a long op is refused in the same
	// way, because it needs the same fallbacks (C34).
	ResultNotKept
	// ReadOnly and Standby: clients may not write, because the shard is read-only or belongs to a standby cluster
	// (B12).
	ReadOnly
	Standby
	// StaleStandby: a write that was copied from a primary cluster has arrived too late. Either the shard is not a
	// standby, or the write carries the wrong version number of the shard's mode (Mode.Epoch, B13).
	StaleStandby
	// Gated: the command has met the gate in Outcome.Reply (G1).
	Gated
	// NotRecalled: the write has command.RecallEpoch, and the shard has applied no attempt of it (G9).
	NotRecalled
	// NoWholeValue: the write needs the value of a bitmap (C39).
	NoWholeValue
	// BitmapTooLong: an Append would exceed collection.MaxBitmap.
	BitmapTooLong
	// BitmapLoading: an edit has met a bitmap that lacks its last piece (C22).
	BitmapLoading
	// Frozen: the command has met the freeze of another one (X59).
	Frozen
)
