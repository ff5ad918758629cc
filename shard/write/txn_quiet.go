package write

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// A client's quiet transaction is quiet at the shards only if its results might not fit a session. Otherwise the shards
// answer every operation, so that the router learns the cause of a rollback at any feature level (X42).

// QuietAtShards reports whether the shards must leave out the results of a client's writes.
func QuietAtShards(txn *kvpb.TxnRequest) bool {
	return txn.GetQuiet() && len(txn.ThenOps)+len(txn.ElseOps) > command.MaxBatch
}

// WithoutQuiet returns a client's Txn request without the option, which only routers know. It shares r's memory.
func WithoutQuiet(r *kvpb.Request) *kvpb.Request {
	txn := r.GetTxn()
	if !txn.GetQuiet() {
		return r
	}
	txn = &kvpb.TxnRequest{Compare: txn.Compare, ThenOps: txn.ThenOps, ElseOps: txn.ElseOps, NonAtomic: txn.NonAtomic, StopAtLimit: txn.StopAtLimit}
	return &kvpb.Request{Session: r.Session, Call: &kvpb.Request_Txn{Txn: txn}}
}

// NeedsLargeTxn reports whether a transaction must travel as a LargeTxn, even if all its keys have one hash.
func NeedsLargeTxn(txn *kvpb.TxnRequest) bool {
	return HasRanges(txn) || countParts(txn) > command.MaxBatch
}

// ToOneShard returns a client's request of one hash in the form that its shard takes.
func ToOneShard(r *kvpb.Request) *kvpb.Request {
	loud := WithoutQuiet(r)
	if !NeedsLargeTxn(r.GetTxn()) {
		return loud
	}
	large := &kvpb.LargeTxnRequest{Txn: loud.GetTxn(), Quiet: QuietAtShards(r.GetTxn())}
	return &kvpb.Request{Session: r.Session, Call: &kvpb.Request_LargeTxn{LargeTxn: large}}
}

// FromOneShard turns the response to [ToOneShard] into the client's. The transaction is nil for any other request.
func FromOneShard(txn *kvpb.TxnRequest, r *kvpb.Response) *kvpb.Response {
	if large := r.GetLargeTxn(); large != nil {
		r.Answer = &kvpb.Response_Txn{Txn: large.Txn}
	}
	if txn.GetQuiet() && r.GetTxn() != nil {
		Silence(txn, r.GetTxn())
	}
	return r
}

// Silence leaves only the answers of gets in a response, and makes it say why a refused write has rolled it back.
func Silence(txn *kvpb.TxnRequest, got *kvpb.TxnResponse) {
	ops := Branch(txn, got)
	failed := !got.Applied && int(got.FailedOp) < len(ops)
	if len(got.Answers) < len(ops) {
		if failed && got.Refusal == nil && !mayFailUnrefused(ofTxnOp(ops[got.FailedOp])) {
			got.Refusal = invalid("the write does not fit its key's value: send it alone to learn why")
		}
		return
	}
	if failed {
		got.Refusal = got.Answers[got.FailedOp].GetError()
	}
	gets := got.Answers[:0]
	for i, op := range ops {
		if isGet(op) {
			gets = append(gets, got.Answers[i])
		}
	}
	got.Answers = gets
}

func mayFailUnrefused(w Write) bool { return !isEmpty(w.Condition) || w.Op == command.Expire }
