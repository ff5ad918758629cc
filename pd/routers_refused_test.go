package pd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// refusalOf returns what cluster health says about the refusal of a router.
func refusalOf(t *testing.T, admin *client.Client, addr string) string {
	t.Helper()
	status, err := admin.ClusterStatus(slowCall(t))
	if err != nil {
		t.Fatal(err)
	}
	all := slices.Concat(status.Details, status.Notices)
	i := slices.IndexFunc(all, func(f *pdpb.Finding) bool { return f.Kind == pdpb.FindingRouterRefused && f.Router == addr })
	if i < 0 {
		return ""
	}
	return all[i].What
}

func TestBothStreamsRefuseAnOldRouterAndHealthNamesIt(t *testing.T) {
	t.Parallel()
	p, admin := startProtected(t)
	driver := stub(t, p.Addr())
	from := func(addr string) context.Context {
		return client.Caller{Member: "router at " + addr}.Outgoing(slowCall(t))
	}
	watch := func(addr string, newest level.Level) error {
		req := &pdpb.WatchRoutesRequest{WithAccess: true, NewestLevel: uint32(newest)}
		stream, _ := driver.WatchRoutes(from(addr), req)
		_, err := stream.Recv()
		return err
	}
	attach := func(addr string, newest level.Level) error {
		stream, _ := driver.AttachRouter(from(addr))
		_ = stream.Send(&pdpb.RouterReport{GrpcAddr: addr, NewestLevel: uint32(newest)})
		_, err := stream.Recv()
		return err
	}
	const cause = "too old for this cluster"
	for _, newest := range []level.Level{0, level.Oldest - 1} {
		for addr, call := range map[string]func(string, level.Level) error{"watches:1": watch, "attaches:1": attach} {
			err := call(addr, newest)
			wantError(t, err, cause)
			wantError(t, err, fmt.Sprint("feature level ", level.Oldest))
			if got := refusalOf(t, admin, addr); !strings.Contains(got, cause) {
				t.Errorf("%s at level %d: health says %q", addr, newest, got)
			}
			if err := watch(addr, level.Oldest); err != nil || refusalOf(t, admin, addr) != "" {
				t.Errorf("%s after its upgrade: %v, %q", addr, err, refusalOf(t, admin, addr))
			}
		}
	}
}

func TestAWatchWithoutTheUsersGetsNoRoutesOfAProtectedCluster(t *testing.T) {
	t.Parallel()
	p, _ := startProtected(t)
	stream, _ := stub(t, p.Addr()).WatchRoutes(slowCall(t), &pdpb.WatchRoutesRequest{NewestLevel: uint32(level.Newest)})
	_, err := stream.Recv()
	wantError(t, err, "does not check the users")
}

func TestAnUntrustedRouterIsNamedAndToldWhy(t *testing.T) {
	t.Parallel()
	ca, config := tlstest.NewAuthority(t), protected(t)
	config.TLS = ca.Node(t)
	config.TLS.RequireRole, config.TLS.ClientCertOptional = true, true
	p := startOn(t, member.Client(t), config)
	waitReady(t, p)
	admin := openAs(t, p.Addr(), ca.Anonymous(), "admin", "admin-secret")
	creds, _ := ca.Client(t, "bob").Client()
	router := func(addr string) *client.Client {
		c, _ := client.Open([]string{p.Addr()}, client.Options{Credentials: creds, Member: "router at " + addr})
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	for claimed, named := range map[string]string{"watches:1": "watches:1", "[::1]:1": "[::1]:1", "x:1`; $(date)": "127.0.0.1"} {
		err := router(claimed).WatchRoutesAndAccess(slowCall(t), func(*pdpb.RouteUpdate) {}, func(*pdpb.AccessPolicy) {})
		wantError(t, err, "needs a node certificate")
		if got := refusalOf(t, admin, named); !client.Refused(err) || !strings.Contains(got, "no node certificate") {
			t.Errorf("%q gets %v, and health says %q", claimed, err, got)
		}
	}
	attaching := router("attaches:1")
	go func() { _ = attaching.AttachRouter(t.Context(), &pdpb.RouterReport{}) }()
	waittest.Until(t, "health names the router that attaches", func() bool { return refusalOf(t, admin, "attaches:1") != "" })
}

// A forwarded call without its origin passes the check of certificates, but is not trusted.
func TestARouterThatMayNotHaveTheUsersIsNamed(t *testing.T) {
	t.Parallel()
	p, admin := startProtected(t)
	ctx := metadata.AppendToOutgoingContext(client.Caller{Member: "router at r:1"}.Outgoing(slowCall(t)), client.ForwardedByKey, "c")
	stream, _ := stub(t, p.Addr()).WatchRoutes(ctx, &pdpb.WatchRoutesRequest{})
	_, err := stream.Recv()
	if got := refusalOf(t, admin, "r:1"); !client.Untrusted.Holds(err) || client.Refused(err) || !strings.Contains(got, "no node certificate") {
		t.Errorf("the router gets %v, and health says %q", err, got)
	}
}
