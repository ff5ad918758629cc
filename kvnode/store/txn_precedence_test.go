package store

import (
	"cmp"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func inLine(us uint64, call *kvpb.Request) *kvpb.Request {
	cmp.Or(call.GetTxnPrepare().GetPart(), call.GetTxnDecide().GetPart()).InLine = true
	return began(us, call)
}

func TestATransactionInLineGoesBeforeYoungerLocksOfItsKey(t *testing.T) {
	for name, end := range map[string]func(x *txnRig){
		"its part is rolled back": func(x *txnRig) {
			a := x.attempt(5)
			x.must(inLine(20, prepareCall(a, puts("k"))))
			drop := finishCall(a, false)
			drop.GetTxnFinish().Background = true
			x.submit(drop)
			x.settle()
		},
		"its home decides":      func(x *txnRig) { x.must(inLine(20, decideCall(x.attempt(5), puts("k")))) },
		"it does not come back": func(x *txnRig) { x.pass(x.config.LockWait / 2) },
	} {
		t.Run(name, func(t *testing.T) {
			x := newTxnRig(t)
			holder, older := x.prepare(1, "k"), x.attempt(4)
			x.must(inLine(20, decideCall(x.attempt(2), puts("k"))))
			x.must(finishCall(holder, true))
			for _, us := range []uint64{0, 40} {
				d := x.wantRefusal(x.send(began(us, prepareCall(x.attempt(3), puts("k")))), reasonBusy, "earlier transaction")
				if string(d.Lock.GetKey()) != "k" {
					t.Errorf("the refusal names %v", d.Lock)
				}
			}
			x.must(began(10, prepareCall(older, puts("k"))))
			x.must(finishCall(older, true))
			end(x)
			x.prepare(6, "k")
		})
	}
}

func TestALockLetsHomesMoveOnlyOnceAllRoutersFollow(t *testing.T) {
	for _, at := range []level.Level{level.MovedHomes - 1, level.MovedHomes} {
		x := newRigAt(t, at, 1)
		x.prepare(1, "k")
		ofPart := x.wantRefusal(x.send(prepareCall(x.attempt(2), puts("k"))), reasonBusy, "holds a key").Lock
		ofHome := x.must(decideCall(x.attempt(3), puts("k"))).GetTxnDecide().Lock
		if want := at == level.MovedHomes; ofPart.HomesMove != want || ofHome.HomesMove != want {
			t.Errorf("at level %d: %v and %v", at, ofPart, ofHome)
		}
	}
}
