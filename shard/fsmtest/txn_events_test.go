package fsmtest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

func putOp(key, value string) *kvpb.TxnOp {
	w := write.Write{Op: command.Put, Key: []byte(key), Value: []byte(value)}
	return write.ToTxn(w.Request())
}

func getOp(key string) *kvpb.TxnOp {
	return &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}}
}

func (c *cluster) largeTxn(quiet bool, ops ...*kvpb.TxnOp) *kvpb.Request {
	large := &kvpb.LargeTxnRequest{Txn: &kvpb.TxnRequest{ThenOps: ops}, Quiet: quiet}
	return &kvpb.Request{Session: c.session(1), Call: &kvpb.Request_LargeTxn{LargeTxn: large}}
}

func TestAResponseHasTheVersionsThatTheShardsStored(t *testing.T) {
	c := newCluster(t, 4)
	c.storeOf(testKeys[2]).Put(testKeys[2], "old")
	got := c.do(c.largeTxn(false, putOp(testKeys[2], "a"), putOp(testKeys[0], "b"), getOp(testKeys[2]))).GetLargeTxn().GetTxn().Answers
	if got[0].GetWrite().GetPut().Version != 2 || got[1].GetWrite().GetPut().Version != 1 || got[2].GetGet().Version != 2 {
		t.Errorf("%v", got)
	}
}

func TestTheHomeHasTheLowestHashThatIsWritten(t *testing.T) {
	c := newCluster(t, 4)
	for want, ops := range map[int][]*kvpb.TxnOp{
		2: {putOp(testKeys[3], ""), getOp(testKeys[0]), putOp(testKeys[2], "")},
		1: {getOp(testKeys[3]), getOp(testKeys[1]), getOp(testKeys[2])},
	} {
		d := write.Divide(c.largeTxn(false, ops...), c.shardOf)
		if home := d.Parts[0]; home.Hash != partition.Of([]byte(testKeys[want])) || int(home.Shard) != want+1 || d.Writes() != (want == 2) {
			t.Errorf("the home is %+v, want key %d", home, want)
		}
	}
}

func TestAFailedComparisonIsNamedByItsHash(t *testing.T) {
	for _, shards := range []int{1, 4} {
		for _, failing := range []string{testKeys[0], testKeys[3]} {
			c := newCluster(t, shards)
			r := c.largeTxn(true, putOp(testKeys[0], ""), putOp(testKeys[3], ""))
			r.GetLargeTxn().Txn.Compare = []*kvpb.Compare{{Key: []byte(failing), Condition: &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}}}
			for range 2 { // the second is a retry
				if got := c.do(r).GetLargeTxn(); got.Txn.Succeeded || got.FailedHash != uint32(partition.Of([]byte(failing))) {
					t.Errorf("%d shards, %s: %v", shards, failing, got)
				}
			}
		}
	}
}

// The coordinator has died after TxnDecide, or before it.
func TestAReaderResolvesALockWithWhatItsErrorSays(t *testing.T) {
	for decided, want := range map[bool]string{true: "new", false: ""} {
		c := newCluster(t, 2)
		a := c.prepare(c.largeTxn(false, putOp(testKeys[0], "new"), putOp(testKeys[3], "new")))
		if decided {
			a.decide()
		}
		c.nowMs += 600
		refusal := c.stores[1].Do(&kvpb.Request{Call: &kvpb.Request_Get{Get: getOp(testKeys[3]).GetGet()}}).GetError()
		lock := refusal.GetLock()
		if refusal.GetReason() != kvpb.Reason_REASON_BUSY || lock.GetAgeMs() != 600 {
			t.Fatalf("%v", refusal)
		}
		got := c.send(c.shardOf(partition.Hash(lock.Attempt.Home)), write.Abort(lock.Attempt, nil)).GetTxnAbort()
		c.send(2, write.Finish(lock.Attempt, partition.Hash(lock.Hash), got))
		if late := a.decide(); late.Committed != decided || (a.Response(late) != nil) != decided {
			t.Errorf("a late TxnDecide gets %v", late)
		}
		for _, key := range []string{testKeys[0], testKeys[3]} {
			if value := string(c.storeOf(key).Get(key).Value); value != want {
				t.Errorf("%s is %q, want %q", key, value, want)
			}
		}
	}
}

func TestTheCoordinatorLearnsACommitThatWasForgottenBeforeASplit(t *testing.T) {
	c := newCluster(t, 2)
	a := c.prepare(c.largeTxn(false, putOp(testKeys[1], "a"), putOp(testKeys[3], "b"), getOp(testKeys[0])))
	lost := a.decide()
	a.finish(lost)
	c.splitAll()
	expectSame(t, "the response", a.Response(a.abort(a.session)), a.Response(lost))
	if got := c.stores[0].Do(write.Abort(a.attempt, a.session)); got.GetError().GetReason() != kvpb.Reason_REASON_EPOCH_STALE {
		t.Errorf("the child without the home answers %v", got)
	}
}

func TestResultsTooLargeToStoreAreReturnedOnlyOnce(t *testing.T) {
	for _, large := range []string{testKeys[0], testKeys[3]} {
		c, value := newCluster(t, 2), strings.Repeat("v", command.MaxOthersBytes)
		c.storeOf(large).Put(large, value)
		r := c.largeTxn(false, putOp(testKeys[1], ""), putOp(testKeys[2], ""), getOp(large))
		if got := c.do(r).GetLargeTxn().GetTxn().Answers[2].GetGet(); string(got.Value) != value {
			t.Errorf("the value has %d bytes", len(got.Value))
		}
		if got := c.do(r).GetError(); got.GetKind() != kvpb.Kind_KIND_UNKNOWN || c.stores[0].Writes()+c.stores[1].Writes() != 3 {
			t.Errorf("the retry gets %v", got)
		}
	}
}

func TestTheLimitOnReturnedValuesCountsAllParts(t *testing.T) {
	c, value := newCluster(t, 4), strings.Repeat("v", command.MaxTxnReturned/3+1)
	ops := []*kvpb.TxnOp{putOp(testKeys[0], "new")}
	for _, key := range testKeys[1:] {
		c.storeOf(key).Put(key, value)
		ops = append(ops, getOp(key))
	}
	if got := c.do(c.largeTxn(false, ops...)).GetError(); got.GetReason() != kvpb.Reason_REASON_TOO_LARGE || c.stores[0].Writes() > 0 {
		t.Errorf("%v", got)
	}
}

func TestAQuietTransactionAtTheLimitOfKeysCanBeRetried(t *testing.T) {
	c := newCluster(t, 2)
	ops := make([]*kvpb.TxnOp, command.MaxTxnKeys+1)
	for i := range ops {
		ops[i] = putOp(fmt.Sprint(i), "v")
	}
	if d := write.CheckLargeTxn(c.largeTxn(true, ops...).GetLargeTxn()); d.GetReason() != kvpb.Reason_REASON_TOO_LARGE {
		t.Errorf("one key more: %v", d)
	}
	ops[0] = ops[1]
	r := c.largeTxn(true, ops...)
	if d := write.CheckLargeTxn(r.GetLargeTxn()); d != nil {
		t.Fatal(d)
	}
	for range 2 {
		if got := c.do(r); !got.GetLargeTxn().GetTxn().GetApplied() || c.stores[0].Writes()+c.stores[1].Writes() != len(ops) {
			t.Fatalf("%v", got)
		}
	}
}

func TestASecondFetchShowsThatAnAbsentKeyWasThereMeanwhile(t *testing.T) {
	c := newCluster(t, 1)
	fetch := &kvpb.Request{Call: &kvpb.Request_Fetch{Fetch: &kvpb.FetchRequest{Keys: [][]byte{[]byte("k")}}}}
	first := c.send(1, fetch).GetFetch()
	c.stores[0].Put("other", "v")
	if got := c.send(1, fetch).GetFetch(); got.Stamps[0] > first.Version {
		t.Errorf("after a write of another key: %v", got)
	}
	c.stores[0].Put("k", "v")
	c.stores[0].Clear()
	if got := c.send(1, fetch).GetFetch(); got.Records[0].Found || got.Stamps[0] <= first.Version {
		t.Errorf("after its removal: %v", got)
	}
}
