package meta

import (
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// A hand-edited record in etcd must be refused or survive a round trip.
func FuzzRecords(f *testing.F) {
	f.Add([]byte(`{"id":"3","addr":"127.0.0.1:7630","boot":"2"}`),
		[]byte(`{"id":"7","range":{"first":0,"last":4294967295}}`), []byte(`{"first_shard":1,"shards":16,"stores":[1,2,3]}`))
	f.Add([]byte(`{"unknown":1}`), []byte(`null`), []byte(`[]`))
	f.Add([]byte(``), []byte(`{"id":-1}`), []byte(`{"stores":[null]}`))
	f.Fuzz(func(t *testing.T, store, shard, plan []byte) {
		kv := func(value []byte) []*mvccpb.KeyValue { return []*mvccpb.KeyValue{{Value: value, ModRevision: 5}} }
		p, err := decodeRecords(kv(store), kv(shard), kv(plan))
		if err != nil {
			return
		}
		wroteStore, err1 := encode(p.Stores[0].Store)
		wroteShard, err2 := encode(p.Shards[0].Shard)
		wrotePlan, err3 := encodeJSON(p.Bootstrap)
		if err1 != nil || err2 != nil || err3 != nil {
			t.Fatal(err1, err2, err3)
		}
		again, err := decodeRecords(kv([]byte(wroteStore)), kv([]byte(wroteShard)), kv([]byte(wrotePlan)))
		if err != nil {
			t.Fatalf("what was written cannot be read: %v", err)
		}
		if !proto.Equal(again.Stores[0].Store, p.Stores[0].Store) || !proto.Equal(again.Shards[0].Shard, p.Shards[0].Shard) {
			t.Fatalf("%v %v came back as %v %v", p.Stores[0], p.Shards[0], again.Stores[0], again.Shards[0])
		}
	})
}
