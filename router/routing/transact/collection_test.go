package transact_test

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/fsmtest"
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

func TestOpsBelowTheirLevelDoNotStopOtherTransactions(t *testing.T) {
	w := newWorld(t)
	for _, s := range w.shards {
		s.Store = fsmtest.NewStore(fsmtest.Options{Shard: s.id, Hashes: s.hashes, Now: w.storeTime, Level: level.Transactions})
	}
	for _, txn := range []*kvpb.TxnRequest{then(push(w.a)), then(push(w.a), push(w.b)), then(length(w.a), length(w.b))} {
		got := w.begin(txn, transact.Options{}).run().result
		if got.Unavailable || got.Response.GetError().GetReason() != kvpb.Reason_REASON_UNIMPLEMENTED {
			t.Errorf("%v: got %+v", txn, got)
		}
		w.beginTransfer().run().txn()
	}
}
