package transact

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// answer sets the result, unless a result is already set. Unlike t.fail it ignores t.doubt, because a response from a
// shard's log is the true outcome.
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
	t.result.Response = r
	t.work.Result = &t.result
}

// answerTxn is like t.answer, for the response to a Txn. If a comparison has failed, the argument failedHash is the
// hash of the compared key.
func (t *Txn) answerTxn(got *kvpb.TxnResponse, failedHash partition.Hash) {
	t.answer(&kvpb.Response{Answer: &kvpb.Response_LargeTxn{LargeTxn: &kvpb.LargeTxnResponse{Txn: got, FailedHash: uint32(failedHash)}}})
}

// fail ends the transaction with an error that does not come from a shard's log. If an earlier request may have
// taken effect, the client gets that unknown outcome instead of a refusal (R36).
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
	d := kvpb.Detail(kvpb.Reason_REASON_BUSY,
		"other transactions had locked its keys in %d of %d attempts; nothing was written: try again, or give keys that change together one {tag}",
		t.result.Conflicts, t.result.Attempts)
	d.Shard = uint64(t.table.FindHash(partition.Hash(lock.Hash)).Shard)
	if t.doubt == nil && t.call.MaxAborts > 0 && t.result.Conflicts >= t.call.MaxAborts {
		t.fail(d)
		return
	}
	t.retry(d)
}

// lacksTransactions reports whether a refusal shows that a shard is below level.Transactions. If the call has
// ops on collections, the shard may only be below level.Collections, which must not stop other transactions.
func (t *Txn) lacksTransactions(d *kvpb.ErrorDetail) bool {
	return d.Reason == kvpb.Reason_REASON_UNIMPLEMENTED && !request.HasOps(t.call.Request)
}

// unavailable ends a transaction that needs a higher feature level than a shard has (X13).
func (t *Txn) unavailable(shard ident.ShardID) {
	d := t.refusalBelowLevel()
	d.Message += fmt.Sprintf(", or wait until shard %v has feature level %d (miructl cluster level)", shard, level.Transactions)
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
		return kvpb.Detail(kvpb.Reason_REASON_TOO_LARGE,
			"the transaction has more than %d comparisons and operations; nothing was written: split it", command.MaxBatch)
	}
	return kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "the keys cannot be read at one moment without the log: read them one by one")
}

// mayPass reports whether another attempt can succeed after an error.
func mayPass(d *kvpb.ErrorDetail) bool {
	switch d.Reason {
	case kvpb.Reason_REASON_BUSY, kvpb.Reason_REASON_EPOCH_STALE, kvpb.Reason_REASON_NOT_LEADER, kvpb.Reason_REASON_NO_SHARD,
		kvpb.Reason_REASON_NO_QUORUM, kvpb.Reason_REASON_DEADLINE, kvpb.Reason_REASON_CLOCK_SKEW:
		return true
	}
	return d.Kind == kvpb.Kind_KIND_UNKNOWN
}

// asRefusal returns the error for a transaction that is known to have no effect, although the
// outcome of one of its steps was unknown.
func asRefusal(d *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	if d.Kind != kvpb.Kind_KIND_UNKNOWN {
		return d
	}
	refusal := kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the transaction did not commit in time, and nothing was written: %s", d.Message)
	refusal.Shard = d.Shard
	refusal.Store = d.Store
	return refusal
}
