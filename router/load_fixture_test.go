package router_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
)

// listingPlacement lists the routers that attach to it.
type listingPlacement struct {
	routertest.Placement
	policy *pdpb.AccessPolicy

	mu      sync.Mutex
	routers []*pdpb.RouterReport
}

func (p *listingPlacement) list(r *pdpb.RouterReport) {
	p.mu.Lock()
	p.routers = append(p.routers, r)
	p.mu.Unlock()
	p.Publish()
}

func (p *listingPlacement) AttachRouter(ctx context.Context, self *pdpb.RouterReport) error {
	p.list(self)
	return p.Placement.AttachRouter(ctx, self)
}

func (p *listingPlacement) WatchRoutesAndAccess(ctx context.Context, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error {
	enforce(p.policy)
	return p.WatchRoutes(ctx, func(u *pdpb.RouteUpdate) {
		p.mu.Lock()
		u.Routers = slices.Clone(p.routers)
		p.mu.Unlock()
		apply(u)
	})
}

func (p *listingPlacement) EditAccess(ctx context.Context, edit func(*pdpb.AccessPolicy) error) (uint64, error) {
	return fixedPolicy{}.EditAccess(ctx, edit)
}

// twoRouters serve one cluster. Its users are admin, the monitor mon, and ann and bob, who may use
// the keys that begin with their names.
type twoRouters struct {
	t         *testing.T
	a, b      *fixture
	placement *listingPlacement
	tokens    map[string]string
	auditLog  string
}

func openTwo(t *testing.T, c router.Config, moreUsers ...*pdpb.User) *twoRouters {
	cluster := routertest.New(t, 3, 4)
	two := &twoRouters{t: t, a: &fixture{Cluster: cluster}, b: &fixture{Cluster: cluster}, tokens: map[string]string{}}
	own := func(prefix string) []*pdpb.Grant {
		return []*pdpb.Grant{{Prefix: []byte(prefix), Read: true, Write: true}, {Channel: true, Write: true}}
	}
	users := []*pdpb.User{
		{Name: "admin", Roles: []string{access.RoleAdmin}},
		{Name: "mon", Roles: []string{access.RoleMonitor}},
		{Name: "ann", Grants: own("ann")},
		{Name: "bob", Grants: own("bob"), Quota: &pdpb.Quota{BytesPerSecond: 10_000, Keys: 50}},
	}
	for _, u := range users {
		token, secret := access.NewToken("test")
		two.tokens[u.Name], u.Tokens = token, []*pdpb.Secret{secret}
	}
	users = append(users, moreUsers...)
	two.placement = &listingPlacement{Placement: routertest.Placement{Cluster: cluster}, policy: &pdpb.AccessPolicy{Enabled: true, Users: users}}
	two.auditLog = filepath.Join(t.TempDir(), "audit")
	c.Placement, c.AuditLog = two.placement, two.auditLog
	two.a.serve(t, c)
	two.b.serve(t, c)
	if !c.TLS.Enabled() {
		two.awaitRouters(2)
	}
	return two
}

func (two *twoRouters) awaitRouters(n int) {
	for _, h := range []*fixture{two.a, two.b} {
		waittest.Until(two.t, "the routers are listed", func() bool {
			found, _ := pdpb.NewDiscoveryClient(h.conn).Discover(two.t.Context(), &pdpb.DiscoverRequest{})
			return len(found.GetRouters()) == n
		})
	}
}

func (two *twoRouters) as(user string) context.Context {
	return metadata.AppendToOutgoingContext(two.t.Context(), "authorization", "Bearer "+two.tokens[user])
}

func (two *twoRouters) redis(h *fixture, user string) *redistest.Conn {
	c := redistest.Dial(two.t, h.router.RedisAddr())
	if got := c.Do("auth", two.tokens[user]); got != "+OK\r\n" {
		two.t.Fatal(got)
	}
	return c
}

func (two *twoRouters) service() loadpb.LoadClient { return loadpb.NewLoadClient(two.a.conn) }

func (two *twoRouters) load(user string) *loadpb.GetLoadResponse {
	two.t.Helper()
	r, err := two.service().GetLoad(two.as(user), &loadpb.GetLoadRequest{Limit: 100})
	if err != nil {
		two.t.Fatal(err)
	}
	return r
}

func (two *twoRouters) audited() string {
	text, _ := os.ReadFile(two.auditLog)
	return string(text)
}

// oldRouter serves gRPC without the Load service.
func oldRouter(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	go server.Serve(l)
	t.Cleanup(server.Stop)
	return l.Addr().String()
}
