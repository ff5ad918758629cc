package transact

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// The type "single" runs a transaction whose keys all lie in one shard. It sends the whole transaction to that shard
// as one command (T1).
type single struct{ step *Step }

// beginSingle starts a transaction whose keys all lie in one shard. Where possible it sends the client's request as
// it is. If a Txn request has keys with different hashes, a range or too many operations, it must be sent as a LargeTxn.
func (t *Txn) beginSingle(route *routes.Route, oneHash bool) phase {
	t.result.Shards = 1
	r := t.call.Request
	if txn := r.GetTxn(); txn != nil && (!oneHash || t.call.Wide || write.NeedsLargeTxn(txn)) {
		part, d := t.forShard(txn)
		if d != nil {
			t.fail(d)
			return nil
		}
		r = t.large()
		r.GetLargeTxn().Txn = part
	}
	r = &kvpb.Request{Call: r.Call, Session: t.session}
	return single{t.send(&Step{Request: r, Pin: parts.PinOf(route), Deadline: t.call.Deadline, FailFast: t.call.FailFast && t.doubt == nil})}
}

func (s single) advance(t *Txn) bool {
	switch step := s.step; {
	case !step.ended:
		return false
	case step.moved:
		if step.err != nil && t.writes() {
			t.doubt = step.err
		}
	case step.err != nil:
		s.handleError(t, step.err)
	case step.response.GetTxn() != nil:
		s.answerOneHash(t, step.response.GetTxn())
	default:
		t.answer(step.response)
	}
	return true
}

func (s single) handleError(t *Txn, d *kvpb.ErrorDetail) {
	switch {
	case d.IsOutcome():
		t.answer(s.step.response)
	case d.Reason == kvpb.Reason_REASON_CLOCK_SKEW, d.Reason == kvpb.Reason_REASON_SESSION_EXPIRED && s.step.FirstTry:
		t.restamp(d, d.NowMs)
	default:
		t.fail(d)
	}
}

// answerOneHash sets the client's result for a transaction whose keys all have the same hash. Such a transaction is
// sent as a plain Txn request, which leaves two tasks to the router:
//   - If Options.Quiet is set, remove the results of writes.
//   - If a comparison has failed, set Result.Conflict to the keys' hash.
func (s single) answerOneHash(t *Txn, got *kvpb.TxnResponse) {
	txn := t.call.Request.GetTxn()
	if t.call.Quiet {
		write.Silence(txn, got)
	}
	t.answerTxn(got, partition.Of(write.TxnKey(txn)))
}
