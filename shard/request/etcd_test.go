package request

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/write"
)

var etcdHead = append(keyspace.EtcdPrefix("shop"), "r\xff"...)

func TestOnlyARouterMaySendTheCommandOfAnEtcdAndOnlyAlone(t *testing.T) {
	alone := write.Etcd(etcdHead, []byte("command"), 0)
	if c, _ := write.CommandOf(alone); Check(alone) == nil || CheckOwn(alone) != nil || c.Validate() != nil || c.Level() != past.Etcd || !Writes(alone) {
		t.Errorf("a client gets %v, and a router %v at level %d", Check(alone), CheckOwn(alone), c.Level())
	}
	item := write.ToBatch(alone)
	ops := []*kvpb.TxnOp{{Is: &kvpb.TxnOp_Write{Write: item}}}
	for name, r := range map[string]*kvpb.Request{
		"a batch":         {Call: &kvpb.Request_BatchWrite{BatchWrite: &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{item}}}},
		"a then branch":   {Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{ThenOps: ops}}},
		"an else branch":  {Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{ElseOps: ops}}},
		"a large one":     {Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Txn: &kvpb.TxnRequest{ThenOps: ops}}}},
		"the key of none": write.Etcd([]byte("{__ns:shop__}0:k"), nil, 0),
	} {
		if c, _ := write.CommandOf(r); Check(r) == nil || CheckOwn(r) == nil || c.Validate() == nil {
			t.Errorf("%s: a client gets %v, a router %v and a store %v", name, Check(r), CheckOwn(r), c.Validate())
		}
	}
}

func TestTheCommandOfAnEtcdGrowsByWhatItDeclares(t *testing.T) {
	if r := write.Etcd(etcdHead, []byte("command"), 0); !OnlyDeletes(r) || len(slices.Collect(GrowingWrites(r))) > 0 {
		t.Error("a command that adds nothing counts as growing")
	}
	r := write.Etcd(etcdHead, []byte("command"), 100)
	if growing := slices.Collect(GrowingWrites(r)); OnlyDeletes(r) || len(growing) != 1 || growing[0].MaxAdded() != 100 {
		t.Errorf("a command that adds 100 bytes has the growing writes %v", growing)
	}
}
