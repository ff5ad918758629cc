package transact

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// answer sets the client's result to r, unless a result is already set. r must be the outcome of the whole
// transaction. If just one try has failed, call t.fail instead, because an earlier try may still have been applied.
func (t *Txn) answer(r *kvpb.Response) {
	if t.answered {
		return
	}
	t.answered = true
	t.leaveLines()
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
	switch {
	case t.doubt == nil && t.call.MaxAborts > 0 && t.result.Conflicts >= t.call.MaxAborts:
		t.fail(d)
	case t.takesTurns() && !t.coordinator.isOld(lock):
		t.lineUp(lock, d)
	default:
		t.retry(d)
	}
}

func (t *Txn) noteLock(lock *kvpb.TxnLock) {
	if t.coordinator.IsAbandoned(lock) {
		t.work.Resolve = append(t.work.Resolve, lock)
	}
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
