package etcdcompare

import (
	"context"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/dial"
)

const (
	// Owners is the number of leases that are renewed during an outage.
	Owners = 30

	ownerTTL   = 10 * time.Second
	renewEvery = ownerTTL / 3
	retryAfter = time.Second
	// endWithin bounds the life of an abandoned lease after an outage.
	endWithin = time.Minute
)

// Survivors says which leases have outlived an outage.
type Survivors struct{ Renewed, Abandoned int }

// RecordOutage returns what [Server.Outlive] gives for an embedded etcd that stops for the given time. It takes real time.
func RecordOutage(t testing.TB, length time.Duration) Survivors {
	etcd := embedEtcd(t, func(*embed.Config) {})
	defer func() { etcd.Close() }()
	conn, err := dial.GRPC(etcd.Clients[0].Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	return Server{Routers: [2]*grpc.ClientConn{conn, conn}}.Outlive(t, func() {
		former := etcd.Config()
		etcd.Close()
		time.Sleep(length) // the outage
		etcd = embedEtcd(t, func(c *embed.Config) { *c = former })
	})
}

// Outlive grants leases whose renewals are spread evenly in time, and one that is never renewed. It then calls "outage",
// which returns when that is over, and counts the leases once the abandoned one has had its time to end.
func (s Server) Outlive(t testing.TB, outage func()) (found Survivors) {
	ctx, cancel := context.WithCancel(t.Context())
	var owners sync.WaitGroup
	defer owners.Wait()
	defer cancel()
	leases := pb.NewLeaseClient(s.Routers[0])
	grant := func() int64 {
		r, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(ownerTTL.Seconds())})
		if err != nil {
			t.Fatal(err)
		}
		return r.ID
	}
	var renewed []int64
	for i := range Owners {
		id := grant()
		renewed = append(renewed, id)
		owners.Go(func() { keepRenewing(ctx, pb.NewLeaseClient(s.Routers[i%2]), id) })
		time.Sleep(renewEvery / Owners) // spreads the renewals
	}
	abandoned := grant()
	outage()
	exists := func(id int64) bool {
		r, err := leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id})
		return err != nil || r.TTL >= 0
	}
	for end := time.Now().Add(endWithin); exists(abandoned) && time.Now().Before(end); {
		time.Sleep(retryAfter) // polls
	}
	if exists(abandoned) {
		found.Abandoned++
	}
	for _, id := range renewed {
		if ttl, _ := renew(ctx, leases, id); ttl > 0 {
			found.Renewed++
		}
	}
	return found
}

func keepRenewing(ctx context.Context, leases pb.LeaseClient, id int64) {
	for wait := renewEvery; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
		wait = renewEvery
		if _, err := renew(ctx, leases, id); err != nil {
			wait = retryAfter
		}
	}
}

func renew(ctx context.Context, leases pb.LeaseClient, id int64) (ttl int64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, renewEvery)
	defer cancel()
	stream, err := leases.LeaseKeepAlive(ctx)
	if err != nil {
		return 0, err
	}
	if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
		return 0, err
	}
	r, err := stream.Recv()
	return r.GetTTL(), err
}
