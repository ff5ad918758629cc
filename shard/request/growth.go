package request

import (
	"iter"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// GrowingWrites yields those writes of a request that may add data. For a transaction it covers both branches.
func GrowingWrites(r *kvpb.Request) iter.Seq[*write.Write] {
	return func(yield func(*write.Write) bool) {
		for _, call := range callsOf(r, slices.Concat(TxnOf(r).GetThenOps(), TxnOf(r).GetElseOps())) {
			if w := write.Of(call); w.Op != 0 && w.Growth() != write.AddsNothing && !yield(&w) {
				return
			}
		}
	}
}

// AddedByDeliveries returns an upper bound on the bytes that a request has added to streams with commands such as
// XREADGROUP. These commands add data, because a stream records which consumer has received each entry.
func AddedByDeliveries(r *kvpb.Request, got *kvpb.Response) (bytes int) {
	answers := answersOf(got)
	for i, call := range callsOf(r, write.Branch(TxnOf(r), txnResponseOf(got))) {
		if op := call.GetGeneric(); isOp(op) && collection.CodeOf(op.Value).Delivers() && i < len(answers) {
			bytes += collection.AddedByDelivery(op.Value, answers[i].GetGeneric().GetText())
		}
	}
	return bytes
}

// callsOf breaks a request up into its individual writes. For a batch, these are the batch's items. For a
// transaction, the caller passes the operations in "ops", and gets one element for each. Any other request is
// returned as the only element.
func callsOf(r *kvpb.Request, ops []*kvpb.TxnOp) (calls []write.Call) {
	for _, w := range r.GetBatchWrite().GetWrites() {
		calls = append(calls, w)
	}
	for _, op := range ops {
		calls = append(calls, op.GetWrite())
	}
	if calls == nil {
		return []write.Call{r}
	}
	return calls
}

// answersOf lists the single answers in the response to a batch or a Txn. Any other response is returned as the only
// element.
func answersOf(r *kvpb.Response) (answers []write.Answer) {
	for _, a := range r.GetBatchWrite().GetAnswers() {
		answers = append(answers, a)
	}
	for _, a := range txnResponseOf(r).GetAnswers() {
		answers = append(answers, a.GetWrite())
	}
	if answers == nil {
		return []write.Answer{r}
	}
	return answers
}
