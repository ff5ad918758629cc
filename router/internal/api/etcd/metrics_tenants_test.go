package etcd_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// seriesOf returns the lines of the port's metrics that name a tenant.
func (p *port) seriesOf(tenant string) []string {
	_, page := livetest.StatusPage(p.t, p.Fixture, "/metrics")
	return slices.DeleteFunc(strings.Split(page, "\n"), func(line string) bool {
		return !strings.HasPrefix(line, "miruvor_router_etcd_") || !strings.Contains(line, `name="`+tenant+`"`)
	})
}

func TestEachTenantHasItsLatencyAndErrorsUntilItIsRemoved(t *testing.T) {
	withNeighbours(t, router.Config{}, nil, func(n *neighbours) {
		n.observe("shop", func(func() *kvpb.Response) *kvpb.Response {
			time.Sleep(300 * time.Millisecond) // in virtual time
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_QUOTA_EXCEEDED, "full"))
		})
		_ = n.store(n.shop, "k", 1)
		n.must(n.store(n.wiki, "k", 1))
		_, _ = n.kv.Range(n.wiki, &pb.RangeRequest{Key: []byte("k"), Revision: 99})
		renewals, err := pb.NewLeaseClient(n.conn).LeaseKeepAlive(n.wiki)
		n.must(err)
		n.must(renewals.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
		_, err = renewals.Recv()
		n.must(err)
		for series, want := range map[string]float64{
			`calls_total{name="shop",result="failed"}`: 1, `call_seconds_bucket{name="shop",le="0.25"}`: 0, `call_seconds_bucket{name="shop",le="0.5"}`: 1,
			`calls_total{name="wiki",result="failed"}`: 0, `calls_total{name="wiki",result="served"}`: 3, `call_seconds_bucket{name="wiki",le="0.25"}`: 3,
		} {
			if got := n.Metric(n.t, "miruvor_router_etcd_tenant_"+series); got != want {
				n.t.Errorf("%s is %v, want %v", series, got, want)
			}
		}

		n.edit(func(p *pdpb.AccessPolicy) { p.Namespaces, p.Users = p.Namespaces[:2], p.Users[:2] })
		if shop, wiki := n.seriesOf("shop"), n.seriesOf("wiki"); len(shop) != 14 || len(wiki) != 0 {
			n.t.Errorf("a tenant has the series %q, and a removed one %q", shop, wiki)
		}
	})
}

func TestATenantsCertificateCountsUntilAllItsClientsHaveTheRenewedOne(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const day = 24 * time.Hour
		ca, s, name := tlstest.NewAuthority(t), &tenants{policy: tenantsPolicy()}, access.TenantCertificateName("shop")
		access.Find(s.policy.Users, "shop").Certificates = []string{name}
		cluster, policies := routertest.New(t, 3, 1), make(chan *pdpb.AccessPolicy)
		t.Cleanup(func() { close(policies) })
		placement := livetest.FixedPolicy{Placement: routertest.Placement{Cluster: cluster}, Policy: s.policy}
		s.port = servePort(t, cluster, router.Config{Placement: livetest.ChangingPolicy{FixedPolicy: placement, Next: policies}, TLS: ca.Node(t)})
		s.policies = policies
		connect := func(lifetime time.Duration) *grpc.ClientConn {
			template, _ := authority.Client(name)
			files, err := ca.Issue(name, template, authority.Validity{From: time.Now(), Until: time.Now().Add(lifetime)})
			s.must(err)
			conn := s.dial(files)
			_, err = pb.NewClusterClient(conn).MemberList(t.Context(), &pb.MemberListRequest{})
			s.must(err)
			return conn
		}
		want := func(connected bool, lifetime time.Duration) {
			t.Helper()
			synctest.Wait()
			const prefix = "miruvor_router_etcd_certificate_"
			expiry := s.Metric(t, fmt.Sprintf(`%sexpiry_timestamp_seconds{certificate=%q,connected="%t",name="shop"}`, prefix, name, connected))
			issued := s.Metric(t, fmt.Sprintf(`%slifetime_seconds{certificate=%q,name="shop"}`, prefix, name))
			if left := time.Until(time.Unix(int64(expiry), 0)); (left-lifetime).Abs() > time.Minute || issued != lifetime.Seconds() {
				t.Errorf("the certificate has %v of %v s left, want %v", left, issued, lifetime)
			}
		}
		old := connect(day)
		want(true, day)
		renewed := connect(9 * day)
		want(true, day)
		old.Close()
		want(true, 9*day)
		renewed.Close()
		want(false, 9*day)

		s.editUser("shop", func(u *pdpb.User) { u.Certificates = nil })
		if all := strings.Join(s.seriesOf("shop"), "\n"); strings.Contains(all, "certificate") {
			t.Errorf("a revoked certificate has series:\n%s", all)
		}
	})
}
