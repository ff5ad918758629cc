package etcd_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// editedPolicy accepts the edits of one caller at a time.
type editedPolicy struct {
	livetest.ChangingPolicy
	edits *atomic.Int32
	next  chan<- *pdpb.AccessPolicy
}

func (p editedPolicy) EditAccess(_ context.Context, edit func(*pdpb.AccessPolicy) error) (uint64, error) {
	policy := proto.CloneOf(p.Policy)
	policy.Revision += uint64(p.edits.Add(1))
	err := edit(policy)
	p.next <- policy
	return policy.Revision, err
}

func TestTheFirstCallsCreateTheNamespaceOnceIfTheRouterMay(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		cluster, policies := routertest.New(t, 3, 1), make(chan *pdpb.AccessPolicy)
		t.Cleanup(func() { close(policies) })
		fixed := livetest.FixedPolicy{Placement: routertest.Placement{Cluster: cluster}, Policy: policyWith()}
		placement := editedPolicy{livetest.ChangingPolicy{FixedPolicy: fixed, Next: policies}, new(atomic.Int32), policies}
		p := servePort(t, cluster, router.Config{Placement: placement, EtcdCreateNamespace: true})
		for record, err := range p.Client(t, client.Options{}).Scan(t.Context(), client.Range{}) {
			t.Errorf("before any call, the cluster has %q: %v", record.Key, err)
		}
		var clients sync.WaitGroup
		for range 8 {
			clients.Go(func() {
				if _, err := p.kv.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}); err != nil {
					t.Error(err)
				}
			})
		}
		clients.Wait()
		got, err := p.kv.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")})
		if got.GetHeader().GetRevision() != 9 || placement.edits.Load() != 1 {
			t.Errorf("after %d edits of the policy, it has %v: %v", placement.edits.Load(), got, err)
		}
		status, err := pb.NewMaintenanceClient(p.conn).Status(t.Context(), &pb.StatusRequest{})
		if status.GetDbSizeQuota() != 2<<30 {
			t.Errorf("it lacks the default quota: %v, %v", status, err)
		}
	})
}
