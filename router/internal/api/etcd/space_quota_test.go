package etcd_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/shard/request"
)

// renewAtOnce opens a stream, and renews a lease.
func (n *neighbours) renewAtOnce(as context.Context, id int64) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(as, 100*time.Millisecond)
	defer cancel()
	stream, err := pb.NewLeaseClient(n.conn).LeaseKeepAlive(ctx)
	n.must(err)
	_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id})
	if renewed, err := stream.Recv(); renewed.GetTTL() <= 0 {
		n.t.Errorf("the renewal gets %v, %v", renewed, err)
	}
}

func TestNothingHoldsBackARenewal(t *testing.T) {
	rates := &pdpb.Quota{RequestsPerSecond: 10, BytesPerSecond: 10 << 10}
	for name, press := range map[string]func(*neighbours){
		"a debt, and calls that wait for it": func(n *neighbours) {
			n.edit(func(p *pdpb.AccessPolicy) { p.Namespaces[1].Quota = rates })
			n.must(n.store(n.shop, "k", 500<<10))
			n.press(20, func() { _ = n.load(n.shop, "k") })
		},
		"a neighbour's debt": func(n *neighbours) {
			n.edit(func(p *pdpb.AccessPolicy) { p.Quota = rates })
			n.must(n.store(n.wiki, "k", 500<<10))
		},
		"a full quota of storage": func(n *neighbours) {
			n.edit(func(p *pdpb.AccessPolicy) { p.Namespaces[1].Quota = &pdpb.Quota{StorageBytes: 1 << 20} })
			n.fillQuota()
		},
		"full windows": func(n *neighbours) {
			n.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
				return nil, request.IsRead(r) && strings.Contains(r.String(), "slow")
			})
			n.press(20, func() {
				_, _ = n.kv.Range(n.shop, &pb.RangeRequest{Key: []byte("slow"), RangeEnd: []byte("z")})
			})
			n.press(20, func() { _ = n.load(n.shop, "slow") })
		},
	} {
		t.Run(name, func(t *testing.T) {
			withNeighbours(t, router.Config{MaxInflight: 256}, nil, func(n *neighbours) {
				clerk := n.with(n.ticket("clerk")) // Its renewals also check the lease's keys.
				lease, err := pb.NewLeaseClient(n.conn).LeaseGrant(n.shop, &pb.LeaseGrantRequest{TTL: 60})
				n.must(err)
				press(n)
				n.renewAtOnce(n.shop, lease.ID)
				n.renewAtOnce(clerk, lease.ID)
			})
		})
	}
}

func TestALargeReplyDelaysOnlyOtherLargeReplies(t *testing.T) {
	for _, name := range []string{"fetched", "cached"} {
		t.Run(name, func(t *testing.T) {
			withNeighbours(t, router.Config{}, nil, func(n *neighbours) {
				list := func(timeout time.Duration) error {
					ctx, cancel := context.WithTimeout(n.shop, timeout)
					defer cancel()
					_, err := n.kv.Range(ctx, &pb.RangeRequest{Key: []byte("l"), RangeEnd: []byte("m")}, grpc.MaxCallRecvMsgSize(1<<30))
					return err
				}
				for i := range 12 {
					n.must(n.store(n.shop, fmt.Sprint("l", i), 100<<10))
				}
				if name == "cached" {
					n.must(list(time.Second))
				}
				n.edit(func(p *pdpb.AccessPolicy) { p.Namespaces[1].Quota = &pdpb.Quota{BytesPerSecond: 100 << 10} })
				began := time.Now()
				n.must(list(time.Second))
				n.must(n.store(n.shop, "k", 100))
				n.must(n.load(n.shop, "k"))
				if took := time.Since(began); took > time.Second {
					t.Errorf("a list and two small calls take %v", took)
				}
				n.wantError(rpctypes.ErrGRPCRequestTooManyRequests)(nil, list(time.Second))
				n.must(list(time.Minute))
				if took := time.Since(began); took < 10*time.Second || took > 13*time.Second {
					t.Errorf("the second list ends after %v, and the first has taken 12 s of the quota", took)
				}
			})
		})
	}
}

// logged returns a configuration, and a function that counts the lines of its log with a text.
func logged(t *testing.T) (router.Config, func(text string) int) {
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	return router.Config{Log: slog.New(slog.NewTextHandler(file, nil))}, func(text string) int {
		all, _ := os.ReadFile(file.Name())
		return strings.Count(string(all), text)
	}
}

func TestOnlyItsOwnQuotaShortensAHistory(t *testing.T) {
	quota := &pdpb.Quota{StorageBytes: 1 << 20}
	for owner, give := range map[string]func(*pdpb.AccessPolicy){
		"cluster":   func(p *pdpb.AccessPolicy) { p.Quota = quota },
		"user":      func(p *pdpb.AccessPolicy) { access.Find(p.Users, "shop").Quota = quota },
		"namespace": func(p *pdpb.AccessPolicy) { p.Namespaces[1].Quota = quota },
	} {
		t.Run(owner, func(t *testing.T) {
			c, count := logged(t)
			withNeighbours(t, c, nil, func(n *neighbours) {
				n.must(n.store(n.shop, "old", 1))
				n.must(n.store(n.shop, "old", 2))
				time.Sleep(2 * time.Minute) // in virtual time
				n.edit(give)
				n.fillQuota()
				time.Sleep(15 * time.Second) // in virtual time
				_, err := n.kv.Range(n.shop, &pb.RangeRequest{Key: []byte("old"), Revision: 2})
				lines, want := count("compacted the history"), owner == "namespace"
				if (err != nil) != want || (lines > 0) != want {
					t.Errorf("an old read gets %v, and the log has %d lines about it", err, lines)
				}
			})
		})
	}
}

func TestAQuotaThatAnEtcdCannotMeasureIsLoggedOnce(t *testing.T) {
	c, count := logged(t)
	withNeighbours(t, c, nil, func(n *neighbours) {
		for _, user := range []string{"shop", "clerk"} {
			n.editUser(user, func(u *pdpb.User) { u.Quota = &pdpb.Quota{StorageBytes: 1 << 20} })
			for range 2 {
				n.must(n.store(n.with(n.ticket(user)), "a/k", 1))
			}
		}
		if all, ofClerk := count("does not apply in an etcd"), count(`a quota" user=clerk`); all != 1 || ofClerk != 1 {
			t.Errorf("the log has %d such lines, %d of them about clerk", all, ofClerk)
		}
	})
}
