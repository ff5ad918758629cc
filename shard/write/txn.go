package write

import (
	"fmt"
	"iter"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// ToTxn wraps the message of a get or a single-key write as an operation of a transaction.
func ToTxn(r *kvpb.Request) *kvpb.TxnOp {
	if get := r.GetGet(); get != nil {
		return &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: get}}
	}
	return &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: ToBatch(r)}}
}

// FromTxn wraps an answer from a transaction as a response.
func FromTxn(a *kvpb.TxnAnswer) *kvpb.Response {
	switch is := a.GetIs().(type) {
	case *kvpb.TxnAnswer_Error:
		return kvpb.ErrorResponse(is.Error)
	case *kvpb.TxnAnswer_Get:
		return &kvpb.Response{Answer: &kvpb.Response_Get{Get: is.Get}}
	}
	return FromBatch(a.GetWrite())
}

// TxnKeys yields the key of each comparison, of each record in a range, and of each operation in both branches. The
// second value is true for a write.
func TxnKeys(r *kvpb.TxnRequest) iter.Seq2[[]byte, bool] {
	return func(yield func([]byte, bool) bool) {
		for _, c := range r.GetCompare() {
			if c.GetRange() == nil && !yield(c.GetKey(), false) {
				return
			}
			for _, record := range c.GetRange().GetRecords() {
				if !yield(record.GetKey(), false) {
					return
				}
			}
		}
		for _, branch := range [...][]*kvpb.TxnOp{r.GetThenOps(), r.GetElseOps()} {
			for _, op := range branch {
				if w := ofTxnOp(op); !yield(w.Key, !w.Op.IsRead()) {
					return
				}
			}
		}
	}
}

// TxnKey returns the first key of a transaction, by which it is routed.
func TxnKey(r *kvpb.TxnRequest) []byte {
	for key := range TxnKeys(r) {
		return key
	}
	return nil
}

// TxnWrites reports whether a transaction has a write in its "then" or its "else" branch.
func TxnWrites(r *kvpb.TxnRequest) bool {
	for _, written := range TxnKeys(r) {
		if written {
			return true
		}
	}
	return false
}

// Branch returns the operations that the transaction has run according to its response: either the "then" or the
// "else" operations.
func Branch(r *kvpb.TxnRequest, got *kvpb.TxnResponse) []*kvpb.TxnOp {
	return branchOf(r, got.GetSucceeded())
}

func branchOf(r *kvpb.TxnRequest, succeeded bool) []*kvpb.TxnOp {
	if succeeded {
		return r.GetThenOps()
	}
	return r.GetElseOps()
}

// OmitValues drops the values from a transaction's response when the router has no memory for them. Each get that
// returned a value fails with the given error instead. The writes have taken effect, so they still succeed, but
// without their previous values.
func OmitValues(got *kvpb.TxnResponse, why *kvpb.ErrorDetail) {
	for _, a := range got.GetAnswers() {
		if previous := ResultOf(a.GetWrite()).Previous; previous != nil {
			previous.Value, previous.ValueOmitted = nil, true
		}
		if len(a.GetGet().GetValue()) > 0 {
			a.Is = &kvpb.TxnAnswer_Error{Error: why}
		}
	}
}

// CheckTxn refuses a transaction that is incomplete or exceeds a limit (T1, X42).
func CheckTxn(r *kvpb.TxnRequest) *kvpb.ErrorDetail {
	switch {
	case r.GetQuiet() && r.NonAtomic:
		return invalid("a quiet transaction would hide the writes that fail alone: leave out quiet or non_atomic")
	case r.GetQuiet():
		return CheckLargeTxn(&kvpb.LargeTxnRequest{Txn: r})
	}
	if err := command.CheckTxn(countParts(r), command.MaxBatch, r.SizeVT()); err != nil {
		return Refusal(err)
	}
	return checkParts(r)
}

func checkParts(r *kvpb.TxnRequest) *kvpb.ErrorDetail {
	if d := checkEach("compare", r.Compare, checkCompare); d != nil {
		return d
	}
	if d := checkRanges(r); d != nil {
		return d
	}
	if d := checkEach("then", r.ThenOps, checkTxnOp); d != nil {
		return d
	}
	return checkEach("else", r.ElseOps, checkTxnOp)
}

func countParts(r *kvpb.TxnRequest) int {
	return CountComparisons(r) + len(r.GetThenOps()) + len(r.GetElseOps())
}

func checkEach[T any](list string, parts []T, check func(T) *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	for i, part := range parts {
		if d := check(part); d != nil {
			d.Message = fmt.Sprintf("%s[%d] of the transaction: %s", list, i, d.Message)
			return d
		}
	}
	return nil
}

func checkCompare(compare *kvpb.Compare) *kvpb.ErrorDetail {
	if compare.GetRange() != nil {
		return checkRange(compare)
	}
	if isEmpty(compare.GetCondition()) {
		return invalid("the condition is empty: give absent=true, present=true, a version or a value")
	}
	c := compareCommand(compare)
	return Refusal(c.ValidateInTxn())
}

func checkTxnOp(op *kvpb.TxnOp) *kvpb.ErrorDetail {
	switch w := ofTxnOp(op); {
	case !w.Op.IsRead():
		return w.checkNested()
	case op.GetGet().Stale != nil:
		return invalid("a read in a transaction cannot be stale")
	default:
		return CheckGet(op.GetGet())
	}
}

func ofTxnOp(op *kvpb.TxnOp) Write {
	if get := op.GetGet(); get != nil {
		return ofGet(get)
	}
	return Of(op.GetWrite())
}

func compareCommand(compare *kvpb.Compare) (c command.Command) {
	w := Write{Op: command.Compare, Key: compare.GetKey(), Condition: compare.GetCondition()}
	w.fill(&c)
	c.Condition.Absence = compare.GetAbsence()
	return c
}

func rangeCommand(r *kvpb.RangeCompare) command.Command {
	return command.Command{
		Kind: command.CompareRange, Key: r.GetFirst(), Value: r.GetLast(), Number: int64(r.GetRecords()),
		Condition: command.Condition{Guard: command.IfVersion, Version: r.GetVersionSum()},
	}
}

func txnCommand(r *kvpb.TxnRequest, ranges ...*kvpb.RangeCompare) (c command.Command, ok bool) {
	parts := countParts(r) + len(ranges)
	c = command.Command{Kind: command.Txn, Atomic: !r.GetNonAtomic(), StopsAtLimit: r.GetStopAtLimit(), Number: int64(parts - len(r.GetElseOps()))}
	c.Writes = appendComparisons(make([]command.Command, 0, parts), r.GetCompare())
	for _, compare := range ranges {
		c.Writes = append(c.Writes, rangeCommand(compare))
	}
	for _, branch := range [...][]*kvpb.TxnOp{r.GetThenOps(), r.GetElseOps()} {
		for _, op := range branch {
			w := ofTxnOp(op)
			if !w.known() {
				return c, false
			}
			var part command.Command
			w.fill(&part)
			c.Writes = append(c.Writes, part)
		}
	}
	return c, true
}
