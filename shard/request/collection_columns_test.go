package request

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

var (
	listKey = []byte("k")
	pushOp  = collection.AppendOp(nil, &collection.Op{Code: collection.RPush, Args: [][]byte{listKey}})
	popOp   = collection.AppendOp(nil, &collection.Op{Code: collection.LPop})
	lenOp   = collection.AppendOp(nil, &collection.Op{Code: collection.LLen})
)

// inEveryForm returns a get or a write alone, in each branch of a transaction, and if it can in a batch.
func inEveryForm(r *kvpb.Request) []*kvpb.Request {
	ops := []*kvpb.TxnOp{write.ToTxn(r)}
	forms := []*kvpb.Request{
		r,
		{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{ThenOps: ops}}},
		{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{ElseOps: ops}}},
	}
	if r.GetGet() != nil {
		return forms
	}
	batch := &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{write.ToBatch(r)}}
	return append(forms, &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: batch}})
}

// C23.
func TestOnlyRoutersMaySendOpsAndAskForHeads(t *testing.T) {
	head := &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: listKey, WithHead: true}}}
	unconfirmed := &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: listKey, Unconfirmed: true}}}
	for _, internal := range []*kvpb.Request{write.OpWrite(listKey, pushOp, 0), write.OpRead(listKey, lenOp), head, unconfirmed} {
		for _, r := range inEveryForm(internal) {
			if Check(r).GetReason() != kvpb.Reason_REASON_UNIMPLEMENTED || CheckOwn(r) != nil {
				t.Errorf("%v from a client: %v; from the router: %v", r, Check(r), CheckOwn(r))
			}
		}
	}
}

func TestABadOpIsRefusedBeforeItIsSent(t *testing.T) {
	huge := collection.AppendOp(nil, &collection.Op{Code: collection.RPush, Args: [][]byte{make([]byte, collection.MaxValue+1)}})
	for bad, want := range map[*kvpb.Request]kvpb.Reason{
		write.OpRead(listKey, popOp):           kvpb.Reason_REASON_INVALID_ARGUMENT,
		write.OpRead(nil, lenOp):               kvpb.Reason_REASON_INVALID_ARGUMENT,
		write.OpWrite(listKey, pushOp[:3], 0):  kvpb.Reason_REASON_INVALID_ARGUMENT,
		write.OpWrite(listKey, []byte{255}, 0): kvpb.Reason_REASON_INVALID_ARGUMENT,
		write.OpWrite(listKey, huge, 0):        kvpb.Reason_REASON_TOO_LARGE,
	} {
		for _, r := range inEveryForm(bad) {
			if d := CheckOwn(r); d.GetReason() != want {
				t.Errorf("%.80v: got %v, want %v", r, d, want)
			}
		}
	}
}

// C24.
func TestOnlyOpsThatCannotGrowPassAFullDisk(t *testing.T) {
	for op, want := range map[*kvpb.Request]bool{write.OpWrite(listKey, pushOp, 0): false, write.OpWrite(listKey, popOp, 0): true} {
		for _, r := range inEveryForm(op) {
			if OnlyDeletes(r) != want || !Writes(r) {
				t.Errorf("%v only deletes: %v", r, OnlyDeletes(r))
			}
		}
	}
}
