package etcd_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router"
)

func nameOf(k *loadpb.Key) string {
	if k.IsPrefix {
		return string(k.Prefix) + "*"
	}
	return string(k.Prefix)
}

func TestTopShowsTheCallsAndKeysOfClients(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		p := openPort(t, router.Config{SlowRequest: time.Millisecond})
		p.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
			time.Sleep(time.Millisecond) // on the fake clock
			return nil, false
		})
		put := func(key string) []*pb.RequestOp {
			return []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}}}}
		}
		p.must(p.put("/put", "v"))
		_, err := p.kv.Txn(t.Context(), &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("/put")}}, Success: put("/skipped"), Failure: put("/else")})
		p.must(err)
		_, err = p.kv.Range(t.Context(), &pb.RangeRequest{Key: []byte("/"), RangeEnd: []byte("0")})
		p.must(err)
		stream, err := p.conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb.KV/RangeStream")
		p.must(err)
		p.must(stream.SendMsg(&pb.RangeRequest{Key: []byte("/p"), RangeEnd: []byte("0")}))
		for err == nil {
			err = stream.RecvMsg(&pb.AuthEnableRequest{})
		}
		p.watch(p.conn, "/watched")
		_, err = p.kv.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte("/old/"), RangeEnd: []byte("/old0")})
		p.must(err)
		_, err = pb.NewLeaseClient(p.conn).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 600})
		p.must(err)
		if _, err := p.kv.Put(t.Context(), &pb.PutRequest{Key: []byte("/refused"), Lease: 1}); err == nil {
			t.Fatal("a put with an unknown lease has passed")
		}

		r, err := loadpb.NewLoadClient(p.Conn).GetLoad(t.Context(), &loadpb.GetLoadRequest{Limit: 256})
		p.must(err)
		var keys, calls []string
		for _, k := range r.Keys {
			keys = append(keys, fmt.Sprintf("%s %s %t %t", k.Key.Etcd, nameOf(k.Key), k.Traffic.ReadsPerSecond > 0, k.Traffic.WritesPerSecond > 0))
		}
		for _, s := range r.SlowRequests {
			calls = append(calls, fmt.Sprintf("%s(%s) %s", s.Call, s.Key.GetPrefix(), s.Outcome))
			if s.Shard == 0 || s.TookUs != s.RouterUs+s.WireUs+s.StoreUs {
				t.Errorf("a slow call lacks its shard or stages: %v", s)
			}
		}
		slices.Sort(keys)
		slices.Sort(calls)
		want := []string{"etcd /* true false", "etcd /else false true", "etcd /old/* false true", "etcd /put true true", "etcd /watched true false"}
		if !slices.Equal(keys, want) {
			t.Errorf("the keys are %q, want %q", keys, want)
		}
		want = []string{
			"DeleteRange(/old/) ok", "LeaseGrant() ok", "Put(/put) ok", "Put(/refused) notfound", "Range(/) ok", "RangeStream(/) ok",
			"Txn(/put) ok", "Watch(/watched) ok",
		}
		if !slices.Equal(calls, want) {
			t.Errorf("the slow calls are %q, want %q", calls, want)
		}
	})
}

func TestTopShowsATenantOnlyItsOwnKeys(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := openTenants(t)
		for _, token := range []string{s.ticket("shop"), s.ticket("wiki"), s.ticket("clerk"), "forged"} {
			_, _ = s.kv.Put(s.with(token), &pb.PutRequest{Key: []byte("b/")}) // only the first two pass
		}
		for viewer, want := range map[string][]string{"admin": {"shop b/ shop", "wiki b/ wiki"}, "wiki": {"wiki b/ wiki"}, "clerk": nil} {
			ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", access.Credentials{User: viewer, Secret: viewer}.Header())
			r, err := loadpb.NewLoadClient(s.Conn).GetLoad(ctx, &loadpb.GetLoadRequest{Limit: 256})
			s.must(err)
			var seen []string
			for _, k := range r.Keys {
				for _, u := range k.Users {
					seen = append(seen, fmt.Sprintf("%s %s %s", k.Key.Etcd, k.Key.Prefix, u.User))
				}
			}
			if slices.Sort(seen); !slices.Equal(seen, want) {
				t.Errorf("%s sees %q, want %q", viewer, seen, want)
			}
		}
	})
}

func TestACountHasTheRevisionAndTheLeases(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		p := openPort(t, router.Config{})
		p.must(p.put("a", "v"))
		for range 2 {
			_, err := pb.NewLeaseClient(p.conn).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 600})
			p.must(err)
		}
		count, err := loadpb.NewLoadClient(p.Conn).CountNamespace(t.Context(), &loadpb.CountNamespaceRequest{Name: "etcd"})
		p.must(err)
		if s := count.Etcd; s.GetRevision() != 2 || s.Leases != 2 || s.HeadLost {
			t.Errorf("the state is %v", s)
		}
	})
}
