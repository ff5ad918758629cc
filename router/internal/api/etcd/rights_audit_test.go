package etcd_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
)

func TestDeletionsOfRangesAreAudited(t *testing.T) {
	s := openTenants(t)
	c, ctx := s.client("shop", "shop"), t.Context()
	prefix := func(p string) []clientv3.Op { return []clientv3.Op{clientv3.OpDelete(p, clientv3.WithPrefix())} }
	for _, key := range []string{"a/1", "a/2", "b/1", "c/1", "single"} {
		_, err := c.Put(ctx, key, "v")
		s.must(err)
	}
	never := []clientv3.Cmp{clientv3.Compare(clientv3.Version("missing"), ">", 0)}
	for _, op := range []clientv3.Op{
		prefix("a/")[0], prefix("empty/")[0], clientv3.OpDelete("single"),
		clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpTxn(never, prefix("c/"), prefix("b/"))}, nil),
	} {
		_, err := c.Do(ctx, op)
		s.must(err)
	}
	_, err := c.Txn(ctx).Then(prefix("d/")[0], clientv3.OpPut("k", "v", clientv3.WithLease(5))).Commit()
	s.wantError(rpctypes.ErrGRPCLeaseNotFound)(nil, err)

	s.wantAudited(`"user":"shop"`, `"action":"delete_range"`, `prefix \"a/\" in the etcd shop: 2 keys`, `"outcome":"done"`)
	s.wantAudited(`prefix \"b/\" in the etcd shop: 1 key`)
	s.wantAudited(`prefix \"d/\"`, `"outcome":"failed"`)
	if logged, _ := os.ReadFile(s.auditLog); strings.Count(string(logged), "delete_range") != 3 {
		t.Errorf("the log has other deletions:\n%s", logged)
	}
}

func TestEveryCallOfEtcdRefusesAndAuditsAClientWithoutCredentials(t *testing.T) {
	s, all := openTenants(t), grpc.NewServer()
	pb.RegisterKVServer(all, nil)
	pb.RegisterWatchServer(all, nil)
	pb.RegisterLeaseServer(all, nil)
	pb.RegisterClusterServer(all, nil)
	pb.RegisterMaintenanceServer(all, nil)
	pb.RegisterAuthServer(all, nil)
	v3lockpb.RegisterLockServer(all, nil)
	v3electionpb.RegisterElectionServer(all, nil)
	calls := []string{"/etcdserverpb.KV/RangeStream"}
	for service, info := range all.GetServiceInfo() {
		for _, m := range info.Methods {
			if m.Name != "Authenticate" && m.Name != "AuthStatus" {
				calls = append(calls, "/"+service+"/"+m.Name)
			}
		}
	}
	for i, call := range calls {
		err := s.conn.Invoke(t.Context(), call, &pb.StatusRequest{}, &pb.StatusResponse{})
		logged, _ := os.ReadFile(s.auditLog)
		if refusals := strings.Count(string(logged), `"outcome":"refused"`); !errors.Is(rpctypes.Error(err), rpctypes.ErrUserEmpty) || refusals != i+1 {
			t.Fatalf("%s gets %v, and %d calls have left %d lines", call, err, i+1, refusals)
		}
	}
}
