package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Txn is a transaction. If all comparisons in Txn.If hold, the operations in Txn.Then run. Otherwise those in
// Txn.Else run. Each operation sees the effects of the earlier ones.
//
// The keys may be in any shards. A transaction costs about half as much if its keys share a hash tag, as "{u1}:name"
// and "{u1}:mail" do.
type Txn struct {
	If         []Comparison
	Then, Else []Op
}

// Comparison is one condition of a [Txn].
type Comparison struct {
	compare  *kvpb.Compare
	mistakes mistakes
}

// Compare tests a key with [IfAbsent], [IfPresent], [IfVersion] or [IfValue].
func Compare(key []byte, condition WriteOption) Comparison {
	var o writeOptions
	condition(&o)
	return Comparison{compare: &kvpb.Compare{Key: bytes.Clone(key), Condition: o.condition}, mistakes: o.mistakes}
}

// CompareRange tests that a scan of r would yield exactly these keys and versions: none has changed or gone, and no
// other has come. Without records, it tests that the range is empty. If the records fill r.Limit, keys behind the last
// one do not matter.
//
// The transaction cannot have Txn.Else, and each record counts as one comparison.
func CompareRange(r Range, records []Record) Comparison {
	versions := make([]*kvpb.KeyVersion, len(records))
	for i, record := range records {
		versions[i] = &kvpb.KeyVersion{Key: bytes.Clone(record.Key), Version: record.Version}
	}
	b := r.bounds()
	if r.Limit > 0 && uint64(len(records)) == r.Limit {
		b = b.intersect(b.through(string(records[len(records)-1].Key), r.Reverse))
	}
	return b.holds(versions)
}

func (b keyRange) holds(records []*kvpb.KeyVersion) Comparison {
	return Comparison{compare: &kvpb.Compare{Range: &kvpb.RangeCondition{Start: []byte(b.start), End: []byte(b.end), Records: records}}}
}

// GetOp returns an operation that reads a key within a [Txn], like [Client.Get]. It does not support stale reads.
func GetOp(key []byte, options ...ReadOption) Op {
	var o readOptions
	for _, option := range options {
		option(&o)
	}
	return Op{get: &kvpb.GetRequest{Key: bytes.Clone(key), Stale: o.stale, OmitValue: o.omitValue, WithTypes: o.withTypes}}
}

// TxnResult is the result of a [Txn]. Unless the call has failed, the operations in Txn.Then took effect if Succeeded
// is true, and otherwise those in Txn.Else.
type TxnResult struct {
	// Succeeded says that all comparisons held.
	Succeeded bool
	// Applied is false if the transaction was rolled back because one write failed, for example on its condition.
	// FailedOp is then the index of that write in Txn.Then or Txn.Else. No write takes effect, and the reads return
	// the records from before the transaction.
	Applied  bool
	FailedOp int
	// Outcomes has one element for each operation of the branch that ran, Txn.Then or Txn.Else.
	Outcomes []TxnOutcome
}

// Err returns nil unless the transaction was rolled back. It is then the refusal of the write that has failed, or
// [ErrConditionFailed] if that write was only not applied. [Client.Txn] returns it as its error.
func (r TxnResult) Err() error {
	if r.Applied || r.FailedOp >= len(r.Outcomes) {
		return nil
	}
	if err := r.Outcomes[r.FailedOp].Err; err != nil {
		return err
	}
	return conditionFailed(fmt.Sprintf("the condition of operation %d does not hold, or it sets the expiry of a missing key; nothing was written", r.FailedOp))
}

// TxnOutcome is the result of one operation. A [GetOp] sets the fields Record and Found, and any other operation sets
// the field Write.
type TxnOutcome struct {
	Write  Write
	Record Record
	Found  bool
	Err    error
}

// Txn runs a transaction in one atomic step.
//
// A nil error means that every operation of one branch has succeeded. If a write rolls the transaction back, the error
// is that write's refusal, or [ErrConditionFailed]. A get that fails, for example on a collection, rolls nothing back,
// so in a branch with writes its error is [ErrPartial]. In these cases the result is set too.
func (c *Client) Txn(ctx context.Context, t Txn) (TxnResult, error) {
	result, err := c.runTxn(ctx, t)
	if err = cmp.Or(err, result.Err()); err != nil {
		return result, err
	}
	for i, o := range result.Outcomes {
		failed, ok := errors.AsType[*Error](o.Err)
		switch {
		case ok && slices.ContainsFunc(t.branch(result.Succeeded), Op.isWrite):
			return result, partial(failed, "the writes of the transaction took effect, but its operation %d, a get, has failed", i)
		case ok:
			return result, failed
		}
	}
	return result, nil
}

func (t Txn) branch(succeeded bool) []Op {
	if succeeded {
		return t.Then
	}
	return t.Else
}

// runTxn is [Client.Txn], but leaves the failures of operations in the result.
func (c *Client) runTxn(ctx context.Context, t Txn) (TxnResult, error) {
	got, err := c.sendTxn(ctx, t, false)
	if err != nil {
		return TxnResult{}, err
	}
	branch := t.branch(got.Succeeded)
	if len(got.Answers) != len(branch) {
		return TxnResult{}, mismatchedTxn()
	}
	result := TxnResult{Succeeded: got.Succeeded, Applied: got.Applied, FailedOp: int(got.FailedOp)}
	for i, op := range branch {
		result.Outcomes = append(result.Outcomes, op.txnOutcome(got.Answers[i]))
	}
	return result, nil
}

// sendTxn runs a transaction. A quiet one may be much larger, and its response need not answer the writes.
func (c *Client) sendTxn(ctx context.Context, t Txn, quiet bool) (*kvpb.TxnResponse, error) {
	for _, branch := range [][]Op{t.Then, t.Else} {
		for _, op := range branch {
			if err := c.checkMistakes(op.mistakes); err != nil {
				return nil, err
			}
		}
	}
	r := &kvpb.TxnRequest{ThenOps: txnOps(t.Then), ElseOps: txnOps(t.Else), Quiet: quiet}
	for _, comparison := range t.If {
		if err := c.checkMistakes(comparison.mistakes); err != nil {
			return nil, err
		}
		r.Compare = append(r.Compare, comparison.compare)
	}
	writes := slices.ContainsFunc(t.Then, Op.isWrite) || slices.ContainsFunc(t.Else, Op.isWrite)
	// A get of a long string must stop the writes, which might otherwise delete what the caller has not received.
	r.StopAtLimit = writes && !quiet
	answer, err := c.do(ctx, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: r}}, writes)
	if err != nil {
		return nil, err
	}
	if answer.GetTxn() == nil {
		return nil, mismatchedTxn()
	}
	return answer.GetTxn(), nil
}

func mismatchedTxn() error {
	return failure(nil, kvpb.Reason_REASON_FAULT, "the router's response does not match the transaction")
}

func (o Op) isWrite() bool { return o.get == nil }

func txnOps(ops []Op) []*kvpb.TxnOp {
	out := make([]*kvpb.TxnOp, len(ops))
	for i, op := range ops {
		if op.isWrite() {
			out[i] = &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: cmp.Or(op.write, &kvpb.Write{})}}
		} else {
			out[i] = &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: op.get}}
		}
	}
	return out
}

func (o Op) txnOutcome(a *kvpb.TxnAnswer) TxnOutcome {
	switch is := a.Is.(type) {
	case *kvpb.TxnAnswer_Error:
		return TxnOutcome{Err: fromDetail(is.Error)}
	case *kvpb.TxnAnswer_Write:
		return TxnOutcome{Write: writeOf(is.Write)}
	}
	got := a.GetGet()
	return TxnOutcome{Found: got.GetFound(), Record: foundRecord(bytes.Clone(o.get.GetKey()), got)}
}
