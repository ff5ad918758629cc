package etcd_test

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// openWithTLS returns a router that reaches no store, because the fake ones have no TLS.
func openWithTLS(t *testing.T, ca tlstest.Authority, policy *pdpb.AccessPolicy) *port {
	cluster := routertest.New(t, 3, 1)
	placement := livetest.FixedPolicy{Placement: routertest.Placement{Cluster: cluster}, Policy: policy}
	return servePort(t, cluster, router.Config{Placement: placement, TLS: ca.Node(t)})
}

func TestARevokedCertificateDoesNotReachTheDefaultEtcd(t *testing.T) {
	for name, admitGuests := range map[string]func(*pdpb.AccessPolicy){
		"an open cluster": func(p *pdpb.AccessPolicy) { p.Enabled = false },
		"an anonymous user": func(p *pdpb.AccessPolicy) {
			p.Users = append(p.Users, &pdpb.User{Name: access.DefaultUser, Anonymous: true, Roles: []string{access.RoleReadWrite}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			ca, policy, listed := tlstest.NewAuthority(t), tenantsPolicy(), access.TenantCertificateName("shop")
			access.Find(policy.Users, "shop").Certificates = []string{listed}
			admitGuests(policy)
			p := openWithTLS(t, ca, policy)
			members := func(certificate string) (*pb.MemberListResponse, error) {
				return pb.NewClusterClient(p.dial(ca.Client(t, certificate))).MemberList(t.Context(), &pb.MemberListRequest{})
			}
			for certificate, want := range map[string]uint64{listed: 8, "stranger": 7} {
				if list, err := members(certificate); list.GetHeader().GetClusterId() != want {
					t.Errorf("%s gets %v, %v, want etcd %d", certificate, list, err, want)
				}
			}
			_, err := members(access.TenantCertificateName("shop"))
			p.wantStatus(err, codes.Unauthenticated, "is revoked")
		})
	}
}

func TestAConnectionEndsWithItsCertificateAndTheNextHasTheRenewedOne(t *testing.T) {
	forEachPath(t, func(t *testing.T, choose func(*port) *port) {
		ca, expiry := tlstest.NewAuthority(t), time.Now().Add(time.Minute)
		p := choose(openWithTLS(t, ca, tenantsPolicy()))
		template, _ := authority.Client("shop")
		files, err := ca.Issue("shop", template, authority.Validity{From: time.Now(), Until: expiry})
		p.must(err)
		conn := p.dial(files)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		renewals, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
		p.must(err)
		ca.Client(t, "shop")

		_, err = renewals.Recv()
		p.wantStatus(err, codes.Unavailable, "")
		if off := time.Since(expiry); off.Abs() > time.Second {
			t.Fatalf("the stream ends %v after its certificate", off)
		}
		_, err = pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{}, grpc.WaitForReady(true))
		p.must(err)
	})
}

func TestIgnoredBasicCredentialsLeaveTheChoiceToTheCertificate(t *testing.T) {
	ca, policy, listed := tlstest.NewAuthority(t), tenantsPolicy(), access.TenantCertificateName("shop")
	access.Find(policy.Users, "shop").Certificates, policy.Enabled = []string{listed}, false
	p := openWithTLS(t, ca, policy)
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", access.Credentials{User: "proxy", Secret: "secret"}.Header())
	members := func(certificate string) (*pb.MemberListResponse, error) {
		return pb.NewClusterClient(p.dial(ca.Client(t, certificate))).MemberList(ctx, &pb.MemberListRequest{})
	}
	if list, err := members(listed); list.GetHeader().GetClusterId() != 8 {
		t.Errorf("the tenant gets %v, %v", list.GetHeader(), err)
	}
	_, err := members(access.TenantCertificateName("shop"))
	p.wantStatus(err, codes.Unauthenticated, "is revoked")
}
