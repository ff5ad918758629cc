package etcd_test

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
)

func (p *port) grant() int64 {
	lease, err := pb.NewLeaseClient(p.conn).LeaseGrant(p.t.Context(), &pb.LeaseGrantRequest{TTL: 3600})
	p.must(err)
	return lease.ID
}

// awaitContenders waits until that many keys hold or await the lock "l".
func (p *port) awaitContenders(n int64) {
	p.t.Helper()
	waittest.Until(p.t, "the lock has its contenders", func() bool {
		keys, err := p.kv.Range(p.t.Context(), &pb.RangeRequest{Key: []byte("l/"), RangeEnd: []byte("l0"), CountOnly: true})
		p.must(err)
		return keys.Count == n
	})
}

func TestALockPassesToTheNextWaiterThatIsStillThere(t *testing.T) {
	p := openPort(t, router.Config{})
	locks := v3lockpb.NewLockClient(p.conn)
	wait := func(ctx context.Context) <-chan error {
		ended, lease := make(chan error, 1), p.grant()
		go func() {
			_, err := locks.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("l"), Lease: lease})
			ended <- err
		}()
		return ended
	}
	held, err := locks.Lock(t.Context(), &v3lockpb.LockRequest{Name: []byte("l"), Lease: p.grant()})
	p.must(err)
	impatient, leave := context.WithCancel(t.Context())
	wait(impatient)
	p.awaitContenders(2)
	third := wait(t.Context())
	p.awaitContenders(3)

	leave()
	p.awaitContenders(2)
	if len(third) > 0 {
		t.Fatalf("a waiter returned while the lock was held: %v", <-third)
	}
	_, err = locks.Unlock(t.Context(), &v3lockpb.UnlockRequest{Key: held.Key})
	p.must(err)
	p.must(<-third)

	last := wait(t.Context())
	p.awaitContenders(2)
	p.must(p.Stop())
	p.wantStatus(<-last, codes.Unavailable, "etcdserver")
}

func TestAnObserverFollowsAnElection(t *testing.T) {
	p := openPort(t, router.Config{})
	elections, name := v3electionpb.NewElectionClient(p.conn), []byte("e")
	won, err := elections.Campaign(t.Context(), &v3electionpb.CampaignRequest{Name: name, Lease: p.grant(), Value: []byte("first")})
	p.must(err)
	observer, err := elections.Observe(t.Context(), &v3electionpb.LeaderRequest{Name: name})
	p.must(err)
	sees := func(want string) {
		t.Helper()
		if got, err := observer.Recv(); err != nil || string(got.Kv.Value) != want {
			t.Fatalf("the observer got %v, %v, want %s", got, err, want)
		}
	}
	sees("first")
	_, err = elections.Proclaim(t.Context(), &v3electionpb.ProclaimRequest{Leader: won.Leader, Value: []byte("second")})
	p.must(err)
	sees("second")
	_, err = elections.Resign(t.Context(), &v3electionpb.ResignRequest{Leader: won.Leader})
	p.must(err)
	_, err = elections.Leader(t.Context(), &v3electionpb.LeaderRequest{Name: name})
	p.wantStatus(err, codes.Unknown, "no leader")

	p.policies <- policyWith()
	_, err = observer.Recv()
	p.wantStatus(err, codes.FailedPrecondition, "does not exist")
}
