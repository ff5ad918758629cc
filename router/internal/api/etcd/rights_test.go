package etcd_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

func (p *port) wantAllowed(what string, allowed bool) func(any, error) {
	return func(_ any, err error) {
		p.t.Helper()
		if (allowed && err != nil) || (!allowed && !errors.Is(rpctypes.Error(err), rpctypes.ErrPermissionDenied)) {
			p.t.Errorf("%s gets %v, want it allowed: %v", what, err, allowed)
		}
	}
}

func TestGrantsOnPrefixesApplyToEachOperation(t *testing.T) {
	s := openTenants(t)
	clerk := s.client("clerk", "clerk")
	prefix, previous := clientv3.WithPrefix(), clientv3.WithPrevKV()
	compare := func(c clientv3.Cmp) clientv3.Op {
		return clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(c, "=", 0)}, nil, nil)
	}
	for i, c := range []struct {
		op      clientv3.Op
		allowed bool
	}{
		{clientv3.OpGet("r/1"), true},
		{clientv3.OpGet("r/", prefix), true},
		{clientv3.OpGet("c/1"), false},
		{clientv3.OpGet("a/", clientv3.WithRange("r0")), false},
		{clientv3.OpGet("r/", clientv3.WithFromKey()), false},
		{clientv3.OpGet("", prefix, clientv3.WithCountOnly()), false},
		{clientv3.OpPut("c/1", "v"), true},
		{clientv3.OpPut("a/1", "v", previous), true},
		{clientv3.OpPut("c/1", "v", previous), false},
		{clientv3.OpPut("r/1", "v"), false},
		{clientv3.OpDelete("c/", prefix), true},
		{clientv3.OpDelete("a/", prefix, previous), true},
		{clientv3.OpDelete("c/", prefix, previous), false},
		{clientv3.OpDelete("r/1"), false},
		{clientv3.OpDelete("c/", clientv3.WithFromKey()), false},
		{compare(clientv3.Version("r/1")), true},
		{compare(clientv3.Version("c/1")), false},
		{compare(clientv3.Version("a/").WithRange("b")), false},
	} {
		s.wantAllowed(fmt.Sprint("operation ", i), c.allowed)(clerk.Do(t.Context(), c.op))
		nested := clientv3.OpTxn(nil, []clientv3.Op{c.op}, nil)
		s.wantAllowed(fmt.Sprint("nested in the other branch, operation ", i), c.allowed)(clerk.Txn(t.Context()).Else(nested).Commit())
	}
	s.wantAllowed("Compact", false)(clerk.Compact(t.Context(), 2))
	s.wantAllowed("Compact by the owner", true)(s.client("shop", "shop").Compact(t.Context(), 2))
	s.wantAudited(`"user":"clerk"`, `"action":"compact"`, `"outcome":"refused"`)

	for key, allowed := range map[string]bool{"r/": true, "r": false, "c/": false} {
		if _, err := next(clerk.Watch(t.Context(), key, prefix, clientv3.WithCreatedNotify())); allowed != (err == nil) {
			t.Errorf("a watch of %s gets %v", key, err)
		} else if err != nil && !strings.Contains(err.Error(), "etcdserver: permission denied") {
			t.Errorf("a watch of %s is refused with %v", key, err)
		}
	}
	stream, err := s.conn.NewStream(s.with(s.ticket("clerk")), &grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb.KV/RangeStream")
	s.must(err)
	s.must(stream.SendMsg(&pb.RangeRequest{Key: []byte("c/1")}))
	s.wantAllowed("RangeStream", false)(nil, stream.RecvMsg(&pb.RangeResponse{}))
}

func TestALeaseNeedsThePermissionsOfItsKeys(t *testing.T) {
	s := openTenants(t)
	ctx, owner, clerk := t.Context(), s.client("shop", "shop"), s.client("clerk", "clerk")
	for _, c := range []struct {
		last               string // follows 100 keys under a/
		writable, readable bool
	}{
		{"a/z", true, true}, {"a0", false, false}, {"c/1", true, false}, {"r/1", false, true},
	} {
		lease, err := clerk.Grant(ctx, 3600)
		s.must(err)
		attach := clientv3.WithLease(lease.ID)
		puts := []clientv3.Op{clientv3.OpPut(c.last, "v", attach)}
		for i := range 100 {
			puts = append(puts, clientv3.OpPut(fmt.Sprint("a/", i), "v", attach))
		}
		_, err = owner.Txn(ctx).Then(puts...).Commit()
		s.must(err)

		s.wantAllowed("the TTL with "+c.last, true)(clerk.TimeToLive(ctx, lease.ID))
		s.wantAllowed("the keys with "+c.last, c.readable)(clerk.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys()))
		s.wantAllowed("a put beside "+c.last, c.writable)(clerk.Put(ctx, "a/own", "v", attach))
		s.wantAllowed("a Txn beside "+c.last, c.writable)(clerk.Txn(ctx).Then(clientv3.OpPut("a/own", "v", attach)).Commit())
		s.wantAllowed("the renewal with "+c.last, c.writable)(clerk.KeepAliveOnce(ctx, lease.ID))
		s.wantAllowed("the revocation with "+c.last, c.writable)(clerk.Revoke(ctx, lease.ID))
	}
	s.wantAllowed("the list of leases", false)(clerk.Leases(ctx))
	s.wantAllowed("the owner's list of leases", true)(owner.Leases(ctx))
}
