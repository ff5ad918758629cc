package client

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Txn is a transaction. If all comparisons in Txn.If hold, the operations in Txn.Then run. Otherwise those in
// Txn.Else run. Each operation sees the effects of the earlier ones.
//
// The keys may be in any shards. A transaction is several times cheaper if its keys share a hash tag, as "{u1}:name"
// and "{u1}:mail" do. Below feature level 6 they must share one, or the transaction fails with CROSS_SHARD.
type Txn struct {
	If         []Comparison
	Then, Else []Op
}

// Comparison is one condition of a [Txn].
type Comparison struct{ compare *kvpb.Compare }

// Compare tests a key with [IfAbsent], [IfPresent], [IfVersion] or [IfValue].
func Compare(key []byte, condition WriteOption) Comparison {
	var o writeOptions
	condition(&o)
	return Comparison{&kvpb.Compare{Key: bytes.Clone(key), Condition: o.condition}}
}

// GetOp returns an operation that reads a key within a [Txn], like [Client.Get]. It does not support stale reads.
func GetOp(key []byte, options ...ReadOption) Op {
	var o readOptions
	for _, option := range options {
		option(&o)
	}
	return Op{get: &kvpb.GetRequest{Key: bytes.Clone(key), Stale: o.stale, OmitValue: o.omitValue, WithTypes: o.withTypes}}
}

// TxnResult is the result of a [Txn]. The operations in Txn.Then took effect if the fields Succeeded and Applied are
// both true.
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

// TxnOutcome is the result of one operation. A [GetOp] sets the fields Record and Found, and any other operation sets
// the field Write.
type TxnOutcome struct {
	Write  Write
	Record Record
	Found  bool
	Err    error
}

// Txn runs a transaction in one atomic step. The cluster must be at feature level 3 or higher.
func (c *Client) Txn(ctx context.Context, t Txn) (TxnResult, error) {
	for _, branch := range [][]Op{t.Then, t.Else} {
		for _, op := range branch {
			if err := c.checkMistakes(op.mistakes); err != nil {
				return TxnResult{}, err
			}
		}
	}
	r := &kvpb.TxnRequest{ThenOps: txnOps(t.Then), ElseOps: txnOps(t.Else)}
	for _, comparison := range t.If {
		r.Compare = append(r.Compare, comparison.compare)
	}
	writes := slices.ContainsFunc(t.Then, Op.isWrite) || slices.ContainsFunc(t.Else, Op.isWrite)
	answer, err := c.do(ctx, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: r}}, writes)
	if err != nil {
		return TxnResult{}, err
	}
	got, branch := answer.GetTxn(), t.Else
	if got.GetSucceeded() {
		branch = t.Then
	}
	if got == nil || len(got.Answers) != len(branch) {
		return TxnResult{}, failure(nil, kvpb.Reason_REASON_FAULT, "the router's response does not match the transaction")
	}
	result := TxnResult{Succeeded: got.Succeeded, Applied: got.Applied, FailedOp: int(got.FailedOp)}
	for i, op := range branch {
		result.Outcomes = append(result.Outcomes, op.txnOutcome(got.Answers[i]))
	}
	return result, nil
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
