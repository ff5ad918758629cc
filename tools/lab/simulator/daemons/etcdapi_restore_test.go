package daemons

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
)

// etcdOf returns the scene of one region's etcd.
func etcdOf(c *cluster) *etcdScene {
	s := &etcdScene{cluster: c, ctx: c.t.Context()}
	s.a = s.newClient(c.router)
	s.b = s.a
	return s
}

// expectJump checks that a watch from before it must list again, and returns the new revision.
func (s *etcdScene) expectJump(after int64, value string) int64 {
	s.t.Helper()
	got := s.get("k")
	if got.Header.Revision <= after+1000 || string(got.Kvs[0].Value) != value {
		s.t.Fatalf("after revision %d, the etcd has %v; want a jump and %q", after, got, value)
	}
	if r := <-s.a.Watch(s.ctx, "k", clientv3.WithRev(after+1)); !errors.Is(r.Err(), rpctypes.ErrCompacted) {
		s.t.Fatalf("a watch from before the jump gets %+v", r)
	}
	return got.Header.Revision
}

func (s *etcdScene) expectStandby() {
	s.t.Helper()
	_, read := s.a.Get(s.ctx, "k")
	_, write := s.a.Put(s.ctx, "k", "standby")
	_, lease := s.a.Leases(s.ctx)
	for _, err := range []error{read, write, lease} {
		if !strings.Contains(fmt.Sprint(err), "standby") {
			s.t.Errorf("a standby answers %v", err)
		}
	}
}

func TestAnEtcdIsRestoredToATimeFailsOverAndComesBack(t *testing.T) {
	slowtest.Skip(t)
	withRegions(t, layout{stores: 1, shards: 1, raftLog: "disk"}, func(r *twoRegions) {
		first, second, ctx := etcdOf(r.primary), etcdOf(r.standby), r.primary.t.Context()
		first.must(first.miructl(ctx, "namespace create etcd --etcd"))
		first.must(first.miructl(ctx, "namespace create other --etcd"))
		first.put("leased", "1", clientv3.WithLease(first.grant(600)))
		first.put("k", "good")
		r.follow()
		time.Sleep(10 * time.Second) // in virtual time, as below, for some deltas
		good := time.Now()
		time.Sleep(10 * time.Second)
		revision := first.put("k", "bad")

		first.must(first.miructl(ctx, "backup restore --namespace etcd --replace --yes --at "+good.Format(time.RFC3339), r.chain))
		revision = first.expectJump(revision, "good")
		time.Sleep(time.Second)
		first.must(first.miructl(ctx, "namespace jump etcd"))
		first.expectJump(revision, "good")
		var other strings.Builder
		first.must(first.site.Miructl(ctx, []string{"namespace", "show", "other", "--endpoints", first.router.Addr()}, strings.NewReader(""), &other))
		if !strings.Contains(other.String(), "revision 1,") {
			t.Errorf("the other etcd has jumped:\n%s", &other)
		}
		first.put("k", "copied")
		time.Sleep(10 * time.Second)
		second.expectStandby()

		revision = first.get("k").Header.Revision
		first.must(first.miructl(ctx, "cluster mode read-only"))
		second.must(second.miructl(ctx, "standby promote", r.chain))
		second.expectJump(revision, "copied")
		revision = second.put("k", "promoted")

		back := t.TempDir()
		second.begin("backup follow --every 2s", back)
		time.Sleep(10 * time.Second)
		first.must(first.miructl(ctx, "standby reload --yes", back))
		first.expectStandby()
		first.must(first.miructl(ctx, "standby promote", back))
		first.expectJump(revision, "promoted")
		leased := first.get("leased").Count
		time.Sleep(601 * time.Second)
		if left := first.get("leased").Count; leased != 1 || left != 0 {
			t.Errorf("the lease has %d keys after the promotion, and %d after its TTL", leased, left)
		}
	})
}
