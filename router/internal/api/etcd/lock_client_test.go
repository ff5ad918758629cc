package etcd

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestAWaiterThatLeavesWhileItsKeyIsWrittenLeavesNoKey(t *testing.T) {
	f := open(t, Config{})
	lock := overClient(f.server, "lock", v3lock.NewLockServer, v3lockpb.LockServer.Lock)
	for id := range int64(2) {
		_, err := leaseService{f.server}.LeaseGrant(f.ctx, &pb.LeaseGrantRequest{ID: id + 1, TTL: 3600})
		f.check(err)
	}
	_, err := lock(f.ctx, &v3lockpb.LockRequest{Name: []byte("l"), Lease: 1})
	f.check(err)

	ctx, leave := context.WithCancel(f.ctx)
	defer leave()
	f.shard.intercept(func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
		if r.GetGeneric() != nil {
			defer leave()
		}
		return apply()
	})
	if _, err := lock(ctx, &v3lockpb.LockRequest{Name: []byte("l"), Lease: 2}); err == nil {
		t.Fatal("the waiter got the lock")
	}
	if keys := f.get(&pb.RangeRequest{Key: []byte("l/"), RangeEnd: []byte("l0")}); keys.Count != 1 {
		t.Errorf("the lock has the keys %v", keys.Kvs)
	}
}
