package write

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// Response converts the outcome of a log command into the response for the client. The argument "shard" is used only
// to label errors, and is zero if no shard has executed the command.
func Response(c *command.Command, out *effect.Outcome, shard ident.ShardID) *kvpb.Response {
	switch {
	case out.Refusal == effect.Locked:
		return kvpb.ErrorResponse(LockedError(out.Step.Lock, out.Time, shard))
	case out.Refusal == effect.Gated:
		return kvpb.ErrorResponse(GateError(command.Gates(out.Reply).First(), shard))
	case out.Refusal == effect.Frozen && len(out.Reply) == 8:
		return kvpb.ErrorResponse(FrozenError(binary.LittleEndian.Uint64([]byte(out.Reply)), shard))
	case out.Refusal != 0:
		return kvpb.ErrorResponse(refused(out.Refusal, shard))
	case c.Kind == command.SetMode:
		return modeResponse(out)
	case c.Kind == command.SetGate:
		return gateResponse(out)
	case c.Kind == command.SetFreeze:
		return &kvpb.Response{Answer: &kvpb.Response_SetFreeze{SetFreeze: &kvpb.SetFreezeResponse{InForce: out.Applied}}}
	case c.Step != nil:
		return stepResponse(c, out)
	case len(out.Writes) != len(out.Operations(c)):
		d := invalid(fmt.Sprintf("sequence %d of the session was used for a different request: give each write its own", c.Session.Sequence))
		d.Shard = uint64(shard)
		return kvpb.ErrorResponse(d)
	case c.Kind == command.Txn:
		return &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: txnResponse(c, out, shard)}}
	case c.Kind == command.LargeTxn, c.Kind == command.TxnPiece:
		large := &kvpb.LargeTxnResponse{Txn: txnResponse(c, out, shard), FailedHash: uint32(out.FailedHash)}
		return &kvpb.Response{Answer: &kvpb.Response_LargeTxn{LargeTxn: large}}
	case c.Kind == command.Batch:
		return &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: batchResponse(c, out, shard)}}
	case c.Kind == command.DeleteRange:
		page := &kvpb.DeletePageResponse{Deleted: out.Deleted}
		if out.ResumeKey != "" {
			page.Next = []byte(out.ResumeKey)
		}
		return &kvpb.Response{Answer: &kvpb.Response_DeletePage{DeletePage: page}}
	}
	result := resultOf(c, out)
	return result.Response()
}

func txnResponse(c *command.Command, out *effect.Outcome, shard ident.ShardID) *kvpb.TxnResponse {
	ops := out.Operations(c)
	answers := make([]*kvpb.TxnAnswer, len(ops))
	for i := range ops {
		answers[i] = &kvpb.TxnAnswer{}
		switch got := &out.Writes[i]; {
		case got.Refusal != 0:
			answers[i].Is = &kvpb.TxnAnswer_Error{Error: refused(got.Refusal, shard)}
		case ops[i].Kind.IsRead():
			answers[i] = getAnswer(&ops[i], ReadResponse(got, out.Time))
		default:
			result := resultOf(&ops[i], got)
			answers[i].Is = &kvpb.TxnAnswer_Write{Write: result.BatchItem()}
		}
	}
	return &kvpb.TxnResponse{Succeeded: !out.Else, Applied: out.Applied, FailedOp: out.FailedOp, Answers: answers, Refusal: refusedIf(out.FailedBecause, shard)}
}

func refusedIf(why effect.Refusal, shard ident.ShardID) *kvpb.ErrorDetail {
	if why == 0 {
		return nil
	}
	return refused(why, shard)
}

// ReadResponse converts the outcome of a read to a GetResponse. The remaining TTL is computed from nowMs, and is at
// least 1 ms if the key expires. For a collection, the value is an internal record that clients must not see, so use
// AnswerGet for clients.
func ReadResponse(out *effect.Outcome, nowMs uint64) *kvpb.GetResponse {
	got := &kvpb.GetResponse{Found: out.Existed, Type: kvpb.ValueType(out.Type), Version: out.Version, ExpiryMs: out.Expiry, Length: uint64(out.Length)}
	if out.Previous != nil {
		got.Value = out.Previous.Value
	}
	if out.Expiry != 0 {
		got.TtlMs = out.Expiry - min(nowMs, out.Expiry-1)
	}
	return got
}

func batchResponse(c *command.Command, out *effect.Outcome, shard ident.ShardID) *kvpb.BatchWriteResponse {
	b := &kvpb.BatchWriteResponse{Applied: out.Applied, Answers: make([]*kvpb.WriteAnswer, len(c.Writes))}
	room := effect.MaxPreviousBytes
	for i := range c.Writes {
		if why := out.Writes[i].Refusal; why != 0 {
			b.Answers[i] = &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Error{Error: refused(why, shard)}}
			continue
		}
		result := resultOf(&c.Writes[i], &out.Writes[i])
		room -= len(result.Previous.GetValue()) + int(out.Writes[i].Omitted)
		if room < 0 && result.Previous != nil {
			result.Previous.Value, result.Previous.ValueOmitted = nil, true
		}
		b.Answers[i] = result.BatchItem()
	}
	return b
}

func resultOf(c *command.Command, out *effect.Outcome) Result {
	result := Result{Op: c.Kind, Applied: out.Applied, Existed: out.Existed, Version: out.Version, ExpiryMs: out.Expiry}
	result.Number, result.Text = out.Result(c.Kind)
	if was := out.Previous; was != nil {
		result.Previous = &kvpb.Record{Key: c.Key, Value: was.Value, Version: was.Version, ExpiryMs: was.Expiry, Type: kvpb.ValueType(was.Type)}
		result.Previous.ValueOmitted = out.Omitted > 0 || (c.Condition.OmitValue && !was.IsHead())
	}
	return result
}

func refused(why effect.Refusal, shard ident.ShardID) *kvpb.ErrorDetail {
	d := explain(why, shard)
	d.Shard = uint64(shard)
	return d
}

func explain(why effect.Refusal, shard ident.ShardID) *kvpb.ErrorDetail {
	switch why {
	case effect.NotInteger:
		return kvpb.Detail(kvpb.Reason_REASON_NOT_AN_INTEGER, "the value is not a decimal integer of 64 bits")
	case effect.NotNumber:
		return kvpb.Detail(kvpb.Reason_REASON_NOT_A_NUMBER, "the value, or what shall be added to it, is not a decimal number")
	case effect.Overflow:
		return kvpb.Detail(kvpb.Reason_REASON_OVERFLOW, "the sum would leave the range of its kind of number")
	case effect.TooLarge:
		return redislimit.Value.Detail("the value would exceed %d bytes, the limit for a string that is written or read whole", command.MaxValue)
	case effect.SessionExpired:
		return kvpb.Detail(kvpb.Reason_REASON_SESSION_EXPIRED,
			"shard %v does not know any more what came of the first attempt; it did not apply this one", shard)
	case effect.BatchTooLarge:
		return redislimit.Commit.Detail("the values that the batch makes would exceed %d bytes", command.MaxOutput)
	case effect.TxnTooLarge:
		return redislimit.Reply.Detail(
			"the transaction would return more than %d MiB of values, write more than %d MiB or read more than %d GiB, "+
				"or its ranges have more than %d records, expired ones included; nothing was written: split it",
			command.MaxTxnReturned>>20, command.MaxOutput>>20, command.MaxTxnRead>>30, command.MaxRangeRecords)
	case effect.EntryBudgetExceeded:
		return kvpb.Detail(kvpb.Reason_REASON_BUSY, "concurrent writes produced %d MiB of values: retry", command.MaxOutput>>20)
	case effect.AboveLevel:
		return redislimit.Level.Detail("the command needs a higher feature level than shard %v has: %s", shard, level.Remedy)
	case effect.ShardEnded:
		return kvpb.Detail(kvpb.Reason_REASON_EPOCH_STALE, "shard %v has split", shard)
	case effect.Locked:
		return kvpb.Detail(kvpb.Reason_REASON_BUSY, "a transaction that has not ended holds a key in shard %v: retry", shard)
	case effect.TxnsFull:
		return kvpb.Detail(kvpb.Reason_REASON_BUSY, "shard %v holds as many open transactions as it may: retry", shard)
	case effect.PartGone:
		return kvpb.Detail(kvpb.Reason_REASON_BUSY, "shard %v no longer accepts this attempt at the transaction: retry", shard)
	case effect.WrongType:
		return WrongType()
	case effect.NoWholeValue:
		return NoValue(kvpb.ValueType_VALUE_TYPE_BITMAP)
	case effect.BitmapTooLong:
		return redislimit.Value.Detail("the value would exceed %d bytes, the limit for a bitmap", collection.MaxBitmap)
	case effect.BitmapLoading:
		return invalid(strings.TrimPrefix(collection.LoadingText, "ERR "))
	case effect.InvalidOp:
		return invalid("the operation on the collection is malformed or exceeds a limit, and had no effect")
	case effect.ReplyDiffers:
		return invalid("the store's result of an operation on a collection differs from the router's, so nothing was written: run one release on both")
	case effect.ResultNotKept:
		return ResultNotKept()
	case effect.ReadOnly:
		return kvpb.Detail(kvpb.Reason_REASON_READ_ONLY, "this cluster is read-only: write to the one that has taken over, or run miructl cluster mode read-write")
	case effect.Standby:
		return kvpb.Detail(kvpb.Reason_REASON_READ_ONLY, "this cluster is a read-only standby: write to its primary, or run miructl standby promote")
	case effect.StaleStandby:
		return kvpb.Detail(kvpb.Reason_REASON_READ_ONLY,
			"shard %v accepts no writes of this epoch: the standby was promoted, or another process has taken it over", shard)
	case effect.Gated:
		return kvpb.Detail(kvpb.Reason_REASON_BUSY, "the key's namespace is being spread or restored: retry")
	case effect.Frozen:
		return kvpb.Detail(kvpb.Reason_REASON_BUSY, "a Redis script holds back the expiry of the keys that it has read until it ends: retry, or shorten the script")
	case effect.NotRecalled:
		return invalid("the write asks for the outcome of an earlier attempt, and there was none")
	case effect.Unsupported:
		return kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "the operation or its condition is not supported here, and had no effect")
	}
	return kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "the command was refused for a reason (%d) that this version does not know", why)
}

// FoundNoOutcome reports whether the answer to a write with [command.RecallEpoch] says that the shard has applied no
// attempt of it (G9). A shard also answers so if it has stored only its own part of a batch, which it has then applied
// in the new layout.
func FoundNoOutcome(d *kvpb.ErrorDetail) bool {
	return d.GetReason() == kvpb.Reason_REASON_INVALID_ARGUMENT && !d.IsOutcome()
}
