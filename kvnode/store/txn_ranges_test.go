package store

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

func emptyPrefix(prefix string) *kvpb.TxnRequest {
	return &kvpb.TxnRequest{Compare: []*kvpb.Compare{{Range: &kvpb.RangeCondition{Prefix: []byte(prefix)}}}}
}

// began gives the transaction of a TxnPrepare or TxnDecide its age.
func began(us uint64, call *kvpb.Request) *kvpb.Request {
	if prepare := call.GetTxnPrepare(); prepare != nil {
		prepare.Part.BeganUs = us
	} else {
		call.GetTxnDecide().Part.BeganUs = us
	}
	return call
}

func TestAWaitingWriteHoldsOffNewLocksOfItsRange(t *testing.T) {
	x := newTxnRig(t)
	a := x.attempt(1)
	x.must(prepareCall(a, emptyPrefix("k")))
	x.must(pageCall("", ""))
	put := x.waits(putCall("k1", "v"))
	x.wantRefusal(x.send(prepareCall(x.attempt(2), emptyPrefix("k"))), reasonBusy, "earlier write")
	x.must(prepareCall(x.attempt(3), emptyPrefix("k2")))
	if x.must(finishCall(a, true)); !put.GetPut().GetApplied() {
		t.Errorf("got %v", put.Response)
	}
}

func TestAnAbortedWriterGoesBeforeYoungerLocksOfItsRange(t *testing.T) {
	for name, end := range map[string]func(x *txnRig){
		"its part commits": func(x *txnRig) {
			a := x.attempt(5)
			x.must(began(20, prepareCall(a, puts("k1"))))
			x.must(finishCall(a, true))
		},
		"its home decides":      func(x *txnRig) { x.must(began(20, decideCall(x.attempt(5), puts("k1")))) },
		"it does not come back": func(x *txnRig) { x.pass(x.config.LockWait) },
	} {
		t.Run(name, func(t *testing.T) {
			x := newTxnRig(t)
			holder, older := x.attempt(1), x.attempt(4)
			x.must(began(30, prepareCall(holder, emptyPrefix("k"))))
			x.wantRefusal(x.send(began(20, prepareCall(x.attempt(2), puts("k1")))), reasonBusy, "holds a key")
			x.must(finishCall(holder, true))
			x.wantRefusal(x.send(began(40, prepareCall(x.attempt(3), emptyPrefix("k")))), reasonBusy, "earlier write")
			x.must(began(10, prepareCall(older, emptyPrefix("k"))))
			x.must(finishCall(older, true))
			end(x)
			x.must(began(40, prepareCall(x.attempt(6), emptyPrefix("k"))))
		})
	}
}

func TestTheBoundOfARangeIsNoKey(t *testing.T) {
	own := uint32(partition.Of([]byte("own")))
	h := &replicaHandle{row: &metapb.Shard{Range: &metapb.HashRange{First: own, Last: own}}}
	for _, c := range []struct {
		start, end  string
		part, whole bool
	}{{"a", "b", true, false}, {"{own}", "{own~", true, true}, {"{other}", "{other~", false, false}} {
		txn := command.Command{Writes: []command.Command{{Kind: command.CompareCount, Key: []byte(c.start), Value: []byte(c.end)}}}
		whole := h.checkHashes(&txn) == nil
		txn.Step = &command.Step{}
		if part := h.checkHashes(&txn) == nil; part != c.part || whole != c.whole {
			t.Errorf("from %s: accepted in a part: %v; in a whole transaction: %v", c.start, part, whole)
		}
	}
}
