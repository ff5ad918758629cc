package write

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/effect"
)

// Response builds the client's response, once an attempt to commit the transaction has been decided. It returns nil
// if the attempt was aborted without a result. The caller may then try again.
//
// If an earlier attempt has already completed the transaction, "got" contains that attempt's results (X10). Response
// then ignores all results of the current attempt, which may have divided the keys among the shards differently.
func (d *Division) Response(got *kvpb.TxnDecision) *kvpb.Response {
	outcome := got.GetOutcome()
	switch {
	case outcome != nil:
	case got.GetCommitted() && d.whole.Quiet && !slices.ContainsFunc(branchOf(d.whole.Txn, !got.ElseBranch), isGet):
		return d.wrap(&kvpb.TxnResponse{Succeeded: !got.ElseBranch, Applied: true}, 0)
	case got.GetCommitted(), got.GetSessionExpired():
		lost := refused(effect.SessionExpired, d.Parts[0].Shard)
		lost.NowMs = got.NowMs
		return kvpb.ErrorResponse(lost)
	default:
		return nil
	}
	tooLarge := d.isTooLarge(outcome)
	if outcome.Home.GetResultNotKept() || (tooLarge && d.hasLongOp()) {
		return kvpb.ErrorResponse(refused(effect.ResultNotKept, d.Parts[0].Shard))
	}
	if tooLarge {
		return kvpb.ErrorResponse(refused(effect.TxnTooLarge, d.Parts[0].Shard))
	}
	txn, ok := d.merge(outcome)
	if !ok {
		return kvpb.ErrorResponse(invalid("the sequence of the session was used for a different request: give each write its own"))
	}
	return d.wrap(txn, outcome.FailedHash)
}

// isTooLarge reports whether any part was too large. The home does not say so if one of its own writes has failed, but
// that part's results are still missing.
func (d *Division) isTooLarge(outcome *kvpb.TxnOutcome) bool {
	if home := outcome.Home; home.GetTooLarge() || home.GetApplied() {
		return home.GetTooLarge()
	}
	others, ok := d.othersOf(outcome)
	return ok && others.TooLarge
}

// hasLongOp reports whether a prepared part has refused an op as long (C34). The home learns only that it is too large.
func (d *Division) hasLongOp() bool {
	for _, p := range d.Parts[1:] {
		if p.Prepared.GetThenBranch().GetResultNotKept() {
			return true
		}
	}
	return false
}

func isGet(op *kvpb.TxnOp) bool { return op.GetGet() != nil }

// merge combines the results of all shards into one response. It returns false if the results do not fit this
// transaction's operations. That happens if a client reuses a sequence number, and so gets the stored results of
// another request.
func (d *Division) merge(outcome *kvpb.TxnOutcome) (*kvpb.TxnResponse, bool) {
	ops := branchOf(d.whole.Txn, outcome.Succeeded)
	others, ok := d.othersOf(outcome)
	if !ok {
		return nil, false
	}
	results := make([]*kvpb.TxnResult, len(ops))
	for _, r := range others.Results {
		if int(r.Position) >= len(results) {
			return nil, false
		}
		results[r.Position] = r
	}
	// Fill the remaining gaps in "results" from the home shard. atHome lists the indexes of those gaps.
	var atHome []uint32
	for i, op := range ops {
		if results[i] == nil && (!d.whole.Quiet || isGet(op)) {
			atHome = append(atHome, uint32(i))
		}
	}
	if len(atHome) != len(outcome.Home.GetResults()) {
		return nil, false
	}
	for i, position := range atHome {
		results[position] = outcome.Home.Results[i]
	}
	limitPrevious(results)

	txn := &kvpb.TxnResponse{Succeeded: outcome.Succeeded, Applied: outcome.Home.GetApplied()}
	if !txn.Applied {
		why := others.Refusal
		txn.FailedOp = others.FailedOp
		if at := d.failedAtHome(outcome, atHome, others.HomeHashes); at < txn.FailedOp {
			txn.FailedOp, why = at, outcome.Home.GetRefusal()
		}
		txn.Refusal = refusedIf(effect.Refusal(why), d.Parts[0].Shard)
	}
	for i, r := range results {
		if r == nil {
			continue
		}
		if !txn.Applied {
			r = d.rolledBack(ops[i], r, i == int(txn.FailedOp))
		}
		txn.Answers = append(txn.Answers, d.answer(ops[i], r))
	}
	return txn, true
}

// In a cross-shard transaction, one shard decides the commit. othersOf returns the results from all the other shards.
//
// Normally it takes the results from those shards' responses. But a retry may find that the transaction has already
// completed. othersOf then decodes the original results, which the deciding shard has saved in outcome.Others.
func (d *Division) othersOf(outcome *kvpb.TxnOutcome) (others *kvpb.TxnBranch, ok bool) {
	others = &kvpb.TxnBranch{}
	switch {
	case len(outcome.Id) == 0:
		others.FailedOp = effect.FailedElsewhere
		return others, true
	case bytes.Equal(outcome.Id, d.attempt[:]):
		return d.others(outcome.Succeeded), true
	}
	encoded, ok := bytes.CutPrefix(outcome.Others, []byte{othersFormat})
	return others, ok && others.UnmarshalVT(encoded) == nil
}

// failedAtHome returns the index of the write that made the transaction roll back, counted over the whole transaction.
// It looks only at the home shard. If no write failed there, it returns effect.FailedElsewhere.
func (d *Division) failedAtHome(outcome *kvpb.TxnOutcome, atHome []uint32, homeHashes *metapb.HashRange) uint32 {
	failed := outcome.Home.GetFailedOp()
	if len(outcome.Id) == 0 || failed == effect.FailedElsewhere {
		return failed
	}
	if d.whole.Quiet {
		// In a Quiet transaction, writes return no results, so the caller has left them out of atHome. But "failed"
		// counts writes too. So use the full list of this shard's operations.
		atHome = d.positionsAtHome(outcome.Succeeded, homeHashes)
	}
	if int(failed) >= len(atHome) {
		return 0
	}
	return atHome[failed]
}

// positionsAtHome lists the operations that the home had when it decided. The hashes are nil if that was in this
// attempt. Otherwise the home may have split since.
func (d *Division) positionsAtHome(succeeded bool, hashes *metapb.HashRange) (positions []uint32) {
	if hashes == nil {
		return d.Parts[0].positions(succeeded)
	}
	for i, op := range branchOf(d.whole.Txn, succeeded) {
		if hash := hashOfOp(op); hashes.First <= hash && hash <= hashes.Last {
			positions = append(positions, uint32(i))
		}
	}
	return positions
}

// rolledBack corrects the result r of one operation, after the transaction was rolled back. The operation's shard may
// have reported success, not knowing that an operation in another shard failed (T3).
func (d *Division) rolledBack(op *kvpb.TxnOp, r *kvpb.TxnResult, failedFirst bool) *kvpb.TxnResult {
	switch {
	case d.whole.Batch && r.GetApplied():
		return &kvpb.TxnResult{Existed: r.Existed}
	case r.GetUnchanged() != nil:
		return r.Unchanged
	case d.whole.Batch, failedFirst, isGet(op):
		return r
	}
	return &kvpb.TxnResult{}
}

func (d *Division) answer(op *kvpb.TxnOp, r *kvpb.TxnResult) *kvpb.TxnAnswer {
	w := ofTxnOp(op)
	switch {
	case r.Refusal != 0:
		return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Error{Error: refused(effect.Refusal(r.Refusal), d.Parts[0].Shard)}}
	case w.Op.IsRead() && r.Previous.GetValueOmitted():
		return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Error{Error: kvpb.Detail(kvpb.Reason_REASON_BUSY, "there was no room for the value: read it again")}}
	case w.Op.IsRead():
		c, out := ReadOf(op.GetGet()), effect.Outcome{Existed: r.Existed, Version: r.Version, Expiry: r.ExpiryMs}
		out.SetResult(c.Kind, r.Number, "")
		got := ReadResponse(&out, r.TimeMs)
		got.Value = r.Previous.GetValue()
		return getAnswer(&c, got)
	}
	result := Result{Op: w.Op, Applied: r.Applied, Existed: r.Existed, Version: r.Version, ExpiryMs: r.ExpiryMs, Number: r.Number, Text: string(r.Text)}
	if was := r.Previous; was != nil {
		result.Previous = &kvpb.Record{Key: w.Key, Value: was.Value, Version: was.Version, ExpiryMs: was.ExpiryMs, ValueOmitted: was.ValueOmitted, Type: was.Type}
		if w.Condition.GetOmitValue() && !w.ReturnPrevious && len(was.Value) == 0 && was.Type == kvpb.ValueType_VALUE_TYPE_STRING {
			result.Previous.ValueOmitted = true
		}
	}
	return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Write{Write: result.BatchItem()}}
}

// wrap converts a transaction's response into the type of response that the original request expects.
func (d *Division) wrap(txn *kvpb.TxnResponse, failedHash uint32) *kvpb.Response {
	switch {
	case d.request.GetLargeTxn() != nil:
		return &kvpb.Response{Answer: &kvpb.Response_LargeTxn{LargeTxn: &kvpb.LargeTxnResponse{Txn: txn, FailedHash: failedHash}}}
	case !d.whole.Batch:
		return &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: txn}}
	}
	batch := &kvpb.BatchWriteResponse{Applied: txn.Applied, Answers: make([]*kvpb.WriteAnswer, len(txn.Answers))}
	for i, a := range txn.Answers {
		batch.Answers[i] = a.GetWrite()
		if why := a.GetError(); why != nil {
			batch.Answers[i] = &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Error{Error: why}}
		}
	}
	return &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: batch}}
}
