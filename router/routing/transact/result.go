package transact

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// answer sets the client's result to r, unless a result is already set. r must be the outcome of the whole
// transaction. If just one try has failed, call t.fail instead, because an earlier try may still have been applied.
func (t *Txn) answer(r *kvpb.Response) {
	if t.answered {
		return
	}
	t.answered = true
	if r.GetError().GetReason() != kvpb.Reason_REASON_BUSY {
		t.result.Conflict = nil
	}
	if large := r.GetLargeTxn(); large != nil {
		r = &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: large.Txn}}
		if !large.Txn.GetSucceeded() {
			t.result.Conflict = new(partition.Hash(large.FailedHash))
		}
	}
	if got := r.GetTxn(); got != nil && t.silent {
		write.Silence(t.call.Request.GetTxn(), got)
	}
	t.result.Response = r
	t.work.Result = &t.result
}

// answerTxn sets the client's result from a TxnResponse. If a comparison has failed, the argument failedHash is the
// hash of the compared key.
func (t *Txn) answerTxn(got *kvpb.TxnResponse, failedHash partition.Hash) {
	t.answer(&kvpb.Response{Answer: &kvpb.Response_LargeTxn{LargeTxn: &kvpb.LargeTxnResponse{Txn: got, FailedHash: uint32(failedHash)}}})
}

// fail ends the transaction with the error d. A refusal tells the client that nothing was written. So if an earlier
// try may have taken effect, fail reports "outcome unknown" instead of a refusal (R36).
//
// If a shard has executed the transaction and the result is an error, the outcome is certain. Pass that error to
// t.answer instead.
func (t *Txn) fail(d *kvpb.ErrorDetail) {
	if t.doubt != nil && d.Kind == kvpb.Kind_KIND_REFUSED {
		d = t.doubt
	}
	d.Lock = nil // clients must not see the locks of other transactions (X21)
	t.answer(kvpb.ErrorResponse(d))
}

// expire fails a transaction that was canceled, or has no time left for another try.
func (t *Txn) expire() {
	switch {
	case t.canceled:
		t.fail(kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the transaction was canceled; nothing was written"))
	case t.lastErr == nil:
		t.fail(kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the deadline passed before the transaction could run; nothing was written"))
	default:
		t.fail(t.lastErr)
	}
}

// conflict handles an attempt that has run into another transaction's lock.
func (t *Txn) conflict(lock *kvpb.TxnLock) {
	t.result.Conflicts++
	t.result.Conflict = new(partition.Hash(lock.Hash))
	locked, remedy := "keys", "give keys that change together one {tag}"
	if t.hasRanges {
		locked, remedy = "keys or ranges", "compare smaller ranges, each within one {tag}"
	}
	d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "other transactions had locked its %s in %d of %d attempts; nothing was written: try again, or %s",
		locked, t.result.Conflicts, t.result.Attempts, remedy)
	d.Shard = uint64(t.table.FindHash(partition.Hash(lock.Hash)).Shard)
	if t.doubt == nil && t.call.MaxAborts > 0 && t.result.Conflicts >= t.call.MaxAborts {
		t.fail(d)
		return
	}
	t.retry(d)
}

// lacksTransactions reports whether an error proves that a shard's feature level is too low for cross-shard
// transactions. Such a shard answers UNIMPLEMENTED. But so does a shard that lacks only collections, so the error
// proves nothing if the request has ops on collections.
func (t *Txn) lacksTransactions(d *kvpb.ErrorDetail) bool {
	return d.Reason == kvpb.Reason_REASON_UNIMPLEMENTED && !request.HasOps(t.call.Request)
}

// lacksLevel returns the refusal for the client if a shard's error shows that it cannot compare ranges or run wide parts.
func (t *Txn) lacksLevel(d *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	switch {
	case t.call.Wide && t.wideParts && write.LacksRanges(d) != nil:
		return lacksWideParts(d.Shard)
	case t.hasRanges:
		return write.LacksRanges(d)
	}
	return nil
}

// unavailable ends a transaction that needs a higher feature level than a shard has (X13).
func (t *Txn) unavailable(shard ident.ShardID) {
	if t.hasRanges {
		t.fail(write.LacksRanges(&kvpb.ErrorDetail{Reason: kvpb.Reason_REASON_UNIMPLEMENTED, Shard: uint64(shard)}))
		return
	}
	d := redislimit.Level.Mark(t.refusalBelowLevel())
	d.Message += fmt.Sprintf(", or wait until shard %v has feature level %d (miructl cluster level raise)", shard, level.Transactions)
	d.Shard = uint64(shard)
	if t.doubt != nil {
		t.doubt.Message += "; then a split separated the keys, so all or none were written: read them to find out, and give them one {tag}"
	}
	t.result.Unavailable = t.doubt == nil
	t.fail(d)
}

func (t *Txn) refusalBelowLevel() *kvpb.ErrorDetail {
	txn := t.call.Request.GetTxn()
	if txn == nil {
		return kvpb.Detail(kvpb.Reason_REASON_CROSS_SHARD,
			"the keys of the atomic batch lie in %d shards; nothing was written: give them one {tag}", t.result.Shards)
	}
	if d := write.CheckOneHash(txn); d != nil {
		return d
	}
	if size, _ := request.Parts(t.call.Request); size > command.MaxBatch {
		return redislimit.Request.Detail(
			"the transaction has more than %d comparisons and operations; nothing was written: split it", command.MaxBatch)
	}
	return kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "the keys cannot be read at one moment without the log: read them one by one")
}

// mayPass reports whether an error may be temporary, so that another attempt can succeed.
func mayPass(d *kvpb.ErrorDetail) bool {
	switch d.Reason {
	case kvpb.Reason_REASON_BUSY, kvpb.Reason_REASON_EPOCH_STALE, kvpb.Reason_REASON_NOT_LEADER, kvpb.Reason_REASON_NO_SHARD,
		kvpb.Reason_REASON_NO_QUORUM, kvpb.Reason_REASON_DEADLINE, kvpb.Reason_REASON_CLOCK_SKEW:
		return true
	}
	return d.Kind == kvpb.Kind_KIND_UNKNOWN
}

// asRefusal turns an error with an unknown outcome into one that says that nothing was written. It returns other
// errors unchanged. The caller must know that the transaction has not committed and never will.
func asRefusal(d *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	if d.Kind != kvpb.Kind_KIND_UNKNOWN {
		return d
	}
	refusal := kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the transaction did not commit in time, and nothing was written: %s", d.Message)
	refusal.Shard = d.Shard
	refusal.Store = d.Store
	return refusal
}
