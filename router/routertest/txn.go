package routertest

import (
	"maps"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// txn knows gets, puts, deletes and increments.
func (c *Cluster) txn(s *shard, r *kvpb.TxnRequest) *kvpb.Response {
	out := &kvpb.TxnResponse{Succeeded: true, Applied: true}
	for _, compare := range r.Compare {
		old, found := s.rows.Get(string(compare.Key))
		out.Succeeded = out.Succeeded && holds(compare.Condition, old, found)
	}
	ops := write.Branch(r, out)
	out.Answers = make([]*kvpb.TxnAnswer, len(ops))
	rows, applied := s.rows.Copy(), maps.Clone(c.applied)
	for i, op := range ops {
		out.Answers[i] = c.txnOp(s, op)
		if !r.NonAtomic && op.GetGet() == nil && !write.ResultOf(out.Answers[i].GetWrite()).Applied {
			s.rows, c.applied, out.Applied, out.FailedOp = rows, applied, false, uint32(i)
			break
		}
	}
	for i, op := range ops {
		switch {
		case out.Applied, i == int(out.FailedOp):
		case op.GetGet() != nil:
			out.Answers[i] = c.txnOp(s, op)
		default:
			out.Answers[i] = writeAnswer(write.Result{Op: write.Of(op.GetWrite()).Op})
		}
	}
	return &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: out}}
}

func (c *Cluster) txnOp(s *shard, op *kvpb.TxnOp) *kvpb.TxnAnswer {
	var got *kvpb.Response
	switch w := op.GetWrite(); {
	case op.GetGet() != nil:
		got = c.do(s, &kvpb.Request{Call: &kvpb.Request_Get{Get: op.GetGet()}})
		return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Get{Get: got.GetGet()}}
	case w.GetPut() != nil:
		got = c.put(s, w.GetPut())
	case w.GetDelete() != nil:
		got = c.delete(s, w.GetDelete())
	case w.GetIncrement() != nil:
		got = c.increment(s, w.GetIncrement())
	default:
		got = Refuse(kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "the model lacks %v", op))
	}
	if d := got.GetError(); d != nil {
		return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Error{Error: d}}
	}
	return writeAnswer(write.ResultOf(got))
}

func writeAnswer(r write.Result) *kvpb.TxnAnswer {
	return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Write{Write: r.BatchItem()}}
}
