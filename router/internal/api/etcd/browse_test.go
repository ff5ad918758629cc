package etcd

import (
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestBrowsingShowsLiveKeysWithTheTimeOfTheirLeases(t *testing.T) {
	f := open(t, Config{})
	f.put("a", "1")
	f.put("b", "deleted")
	f.delete("b", "")
	lease, err := leaseService{f.server}.LeaseGrant(f.ctx, &pb.LeaseGrantRequest{ID: 9, TTL: 60})
	f.check(err)
	_, err = f.kv.Put(f.ctx, &pb.PutRequest{Key: []byte("c"), Value: []byte("3"), Lease: lease.ID})
	f.check(err)
	f.shard.advance(10 * time.Second)

	describe := func(keys []Browsed, d *kvpb.ErrorDetail) (text string) {
		for _, k := range keys {
			text += fmt.Sprintf("%s=%s lease %d, %d s; ", k.Key, k.Value, k.Lease, (k.TTLMs+500)/1000)
		}
		return text + d.GetMessage()
	}
	for i, c := range []struct{ got, want string }{
		{describe(f.server.BrowseRange(f.ctx, nil, nil, 10)), "a= lease 0, 0 s; c= lease 9, 50 s; "},
		{describe(f.server.BrowseRange(f.ctx, nil, nil, 1)), "a= lease 0, 0 s; "},
		{describe(f.server.BrowseRange(f.ctx, []byte("a\x00"), []byte("c"), 10)), ""},
		{describe(f.server.BrowseKey(f.ctx, []byte("c"))), "c=3 lease 9, 50 s; "},
		{describe(f.server.BrowseKey(f.ctx, []byte("b"))), ""},
	} {
		if c.got != c.want {
			t.Errorf("case %d: got %q, want %q", i, c.got, c.want)
		}
	}
	if _, d := f.server.BrowseKey(f.ctx, nil); d.GetReason() != kvpb.Reason_REASON_INVALID_ARGUMENT {
		t.Errorf("an empty key gets %v", d)
	}
}

func TestBrowsingReadsOnlyItsPage(t *testing.T) {
	const all, limit = 1000, 100
	f := open(t, Config{})
	for i := range all {
		f.put(fmt.Sprintf("key%04d", i), "v")
	}
	_, scanned := f.shard.cost(func() {
		if keys, d := f.server.BrowseRange(f.ctx, nil, nil, limit); len(keys) != limit {
			t.Errorf("got %d keys, and %v", len(keys), d)
		}
	})
	if scanned > 2*limit {
		t.Errorf("a page of %d keys has scanned %d of %d", limit, scanned, all)
	}
}
