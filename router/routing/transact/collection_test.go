package transact_test

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

func push(key string) *kvpb.TxnOp {
	op := collection.Op{Code: collection.RPush, Args: [][]byte{{'v'}}}
	return write.ToTxn(write.OpWrite([]byte(key), collection.AppendOp(nil, &op), 0))
}

func length(key string) *kvpb.TxnOp {
	return write.ToTxn(write.OpRead([]byte(key), collection.AppendOp(nil, &collection.Op{Code: collection.LLen})))
}

func lengthIn(a *kvpb.TxnAnswer) int64 { return collection.Reply(a.GetGet().GetValue()).Decode().Int }

func TestOpsThatReadSeeOneMomentWithoutALock(t *testing.T) {
	w := newWorld(t)
	w.begin(then(push(w.a), push(w.b)), transact.Options{}).run().txn()
	r := w.begin(then(get(w.a), length(w.a), length(w.b), length(w.a)), transact.Options{}).deliver(fetch)
	w.begin(then(push(w.a), push(w.b)), transact.Options{}).run().txn()
	got := r.run().txn().Answers
	if !got[0].GetError().GetWrongType() || lengthIn(got[1]) != 2 || lengthIn(got[2]) != 2 || lengthIn(got[3]) != 2 {
		t.Errorf("got %v", got)
	}
	if !slices.Equal(r.sent, slices.Repeat([]string{fetch}, 8)) {
		t.Errorf("it sent %v", r.sent)
	}
}

func TestAReadOfAHeadGoesThroughTheLog(t *testing.T) {
	w := newWorld(t)
	w.begin(then(push(w.a)), transact.Options{}).run().txn()
	head := get(w.a)
	head.GetGet().WithHead = true
	if got := w.begin(then(head, get(w.b)), transact.Options{}).run().txn().Answers[0].GetGet(); len(got.GetValue()) == 0 {
		t.Errorf("got %v", got)
	}
}
