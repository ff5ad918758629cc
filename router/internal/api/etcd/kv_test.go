package etcd

import (
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

func keyRange(key, end string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)}
}

// showKVs writes each key as key=value@create.mod.version.
func showKVs(kvs ...*mvccpb.KeyValue) string {
	var parts []string
	for _, kv := range kvs {
		if kv != nil {
			parts = append(parts, fmt.Sprintf("%s=%s@%d.%d.%d", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version))
		}
	}
	return strings.Join(parts, " ")
}

func wantKVs(t *testing.T, kvs []*mvccpb.KeyValue, want string) {
	t.Helper()
	if got := showKVs(kvs...); got != want {
		t.Errorf("got the keys %q, want %q", got, want)
	}
}

func TestWritesReturnThePreviousValues(t *testing.T) {
	f := open(t, Config{})
	for _, want := range []string{"", "a=v@2.2.1"} {
		r, err := f.kv.Put(f.ctx, &pb.PutRequest{Key: []byte("a"), Value: []byte("v"), PrevKv: true})
		f.check(err)
		wantKVs(t, []*mvccpb.KeyValue{r.PrevKv}, want)
	}
	f.put("b", "w")
	wantKVs(t, f.get(keyRange("a", "\x00")).Kvs, "a=v@2.3.2 b=w@4.4.1")
	r, err := f.kv.DeleteRange(f.ctx, &pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte("c"), PrevKv: true})
	f.check(err)
	wantKVs(t, r.PrevKvs, "a=v@2.3.2 b=w@4.4.1")
	if r.Deleted != 2 || r.Header.Revision != 5 || f.delete("a", "c") != 5 {
		t.Errorf("the deletion gave %v, or a second one took a revision", r)
	}
}
