package store

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// watchAbsent returns a transaction that writes the key "data" if the key "lock" is not created from now on.
func (x *txnRig) watchAbsent() *kvpb.Request {
	fetch := fetchCall("lock")
	fetch.GetFetch().WatchAbsences = 1
	absent := &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{
		Compare: []*kvpb.Compare{{Key: []byte("lock"), Condition: absent, Absence: x.must(fetch).GetFetch().Absences[0]}},
		ThenOps: []*kvpb.TxnOp{write.ToTxn(writeOf(command.Put, "data"))},
	}}}
}

func writeOf(kind command.Kind, key string) *kvpb.Request {
	return (&write.Write{Op: kind, Key: []byte(key)}).Request()
}

// X63.
func TestAnAbsenceEndsWithACreationWhetherOrNotThatIsAppliedYet(t *testing.T) {
	for _, applied := range []bool{true, false} {
		for key, want := range map[string]bool{"lock": false, "other": true} {
			x := newTxnRig(t)
			txn, send := x.watchAbsent(), x.submit
			if applied {
				send = x.send
			}
			send(writeOf(command.Delete, "lock"))
			send(writeOf(command.Put, key))
			send(writeOf(command.Delete, key))
			if got := x.must(txn).GetTxn(); got.Succeeded != want {
				t.Errorf("after writes of %q (applied: %v): %v", key, applied, got)
			}
			if got := x.must(x.watchAbsent()).GetTxn(); !got.Succeeded {
				t.Errorf("the next absence has ended too: %v", got)
			}
		}
	}
}

func TestAnAbsenceEndsWithATransactionThatIsBeingFinished(t *testing.T) {
	x := newTxnRig(t)
	txn := x.watchAbsent()
	x.submit(finishCall(x.prepare(1, "lock"), true))
	x.submit(writeOf(command.Delete, "lock"))
	if got := x.must(txn).GetTxn(); got.Succeeded {
		t.Errorf("safety violation: %v", got)
	}
}

func TestATransactionThatHasLostItsAbsenceFailsNoOther(t *testing.T) {
	x := newTxnRig(t)
	loser := x.watchAbsent()
	loser.GetTxn().ThenOps = []*kvpb.TxnOp{write.ToTxn(writeOf(command.Put, "lock"))}
	x.must(writeOf(command.Put, "lock"))
	x.must(writeOf(command.Delete, "lock"))
	winner := x.watchAbsent()
	lost := x.submit(loser)
	if got := x.must(winner).GetTxn(); !got.Succeeded || lost.GetTxn().GetSucceeded() {
		t.Errorf("%v after %v", got, lost.Response)
	}
}
