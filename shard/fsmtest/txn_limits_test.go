package fsmtest

import (
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// messageBytes bounds a message between a store and a router.
const messageBytes = 16 << 20

var longestValue = strings.Repeat("v", command.MaxValue)

// Each branch returns 8 MiB, so a message cannot carry the results of both.
func TestAPrepareReportsOnlyTheBranchesThatFitAMessage(t *testing.T) {
	home, other := testKeys[0], testKeys[3]
	ops := []*kvpb.TxnOp{putOp(home, "written"), getOp(other), getOp(other)}
	present := &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}
	absent := &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}
	for name, want := range map[string]struct {
		compare *kvpb.Compare
		applied bool
	}{
		"the first branch":                   {&kvpb.Compare{Key: []byte(other), Condition: present}, true},
		"the second, by its own comparison":  {&kvpb.Compare{Key: []byte(other), Condition: absent}, true},
		"the second, by that of another one": {&kvpb.Compare{Key: []byte(home), Condition: present}, false},
	} {
		c := newCluster(t, 2)
		c.storeOf(other).Put(other, longestValue)
		txn := &kvpb.TxnRequest{Compare: []*kvpb.Compare{want.compare}, ThenOps: ops, ElseOps: ops}
		a := c.prepare(&kvpb.Request{Session: c.session(1), Call: &kvpb.Request_Txn{Txn: txn}})
		if size := a.Parts[1].Prepared.SizeVT(); size > messageBytes {
			t.Errorf("%s: the response has %d bytes", name, size)
		}
		decision := a.decide()
		a.finish(decision)
		got := a.Response(decision)
		switch {
		case c.storeOf(home).Get(home).Found != want.applied:
			t.Errorf("%s: the home has %v", name, c.storeOf(home).Get(home))
		case want.applied && len(got.GetTxn().GetAnswers()[2].GetGet().GetValue()) != command.MaxValue:
			t.Errorf("%s: the value is missing", name)
		case !want.applied && got.GetError().GetReason() != kvpb.Reason_REASON_TOO_LARGE:
			t.Errorf("%s: the error is %v", name, got.GetError())
		}
	}
}

// These reads return nothing, but each costs every replica a copy of the value.
func TestATransactionReadsNoMoreThanTheLargestInOneShard(t *testing.T) {
	key := testKeys[3]
	length := write.ToTxn(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(key), OmitValue: true}}})
	for reads, refused := range map[int]bool{command.MaxBatch: false, command.MaxBatch + 1: true} {
		for _, shards := range []int{1, 2} {
			c := newCluster(t, shards)
			// The value is read from the transaction's own write, which takes no copy.
			ops := append([]*kvpb.TxnOp{putOp(testKeys[0], ""), putOp(key, longestValue)}, slices.Repeat([]*kvpb.TxnOp{length}, reads)...)
			got := c.do(c.largeTxn(false, ops...)).GetError()
			if (got.GetReason() == kvpb.Reason_REASON_TOO_LARGE) != refused || c.storeOf(key).Get(key).Found == refused {
				t.Errorf("%d reads in %d shards: the error is %v", reads, shards, got)
			}
		}
	}
}
