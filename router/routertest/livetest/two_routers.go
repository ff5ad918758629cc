package livetest

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
)

// TwoRouters holds two routers that serve one cluster with four users. "admin" is an administrator, and "mon" may
// monitor the cluster. "ann" and "bob" may use the keys that begin with their own names.
type TwoRouters struct {
	T         *testing.T
	A, B      *Fixture
	Placement *ListingPlacement
	Tokens    map[string]string
	AuditLog  string
}

// OpenTwo starts two routers with the same config. Unless TLS is enabled, it also waits until the routers have
// discovered each other.
func OpenTwo(t *testing.T, c router.Config, moreUsers ...*pdpb.User) *TwoRouters {
	cluster := routertest.New(t, 3, 4)
	two := &TwoRouters{T: t, A: &Fixture{Cluster: cluster}, B: &Fixture{Cluster: cluster}, Tokens: map[string]string{}}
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
		two.Tokens[u.Name], u.Tokens = token, []*pdpb.Secret{secret}
	}
	users = append(users, moreUsers...)
	two.Placement = &ListingPlacement{Placement: routertest.Placement{Cluster: cluster}, Policy: &pdpb.AccessPolicy{Enabled: true, Users: users}}
	two.AuditLog = filepath.Join(t.TempDir(), "audit")
	c.Placement, c.AuditLog = two.Placement, two.AuditLog
	two.A.Serve(t, c)
	two.B.Serve(t, c)
	if !c.TLS.Enabled() {
		two.AwaitRouters(2)
	}
	return two
}

// AwaitRouters waits until both routers list n routers.
func (two *TwoRouters) AwaitRouters(n int) {
	for _, h := range []*Fixture{two.A, two.B} {
		waittest.Until(two.T, "the routers are listed", func() bool {
			found, _ := pdpb.NewDiscoveryClient(h.Conn).Discover(two.T.Context(), &pdpb.DiscoverRequest{})
			return len(found.GetRouters()) == n
		})
	}
}

// As returns a context with the token of a user.
func (two *TwoRouters) As(user string) context.Context {
	return metadata.AppendToOutgoingContext(two.T.Context(), "authorization", "Bearer "+two.Tokens[user])
}

// Redis connects to one of the routers and authenticates as a user.
func (two *TwoRouters) Redis(h *Fixture, user string) *redistest.Conn {
	c := redistest.Dial(two.T, h.Router.RedisAddr())
	if got := c.Do("auth", two.Tokens[user]); got != "+OK\r\n" {
		two.T.Fatal(got)
	}
	return c
}

// LoadClient returns a client of the Load service of router A.
func (two *TwoRouters) LoadClient() loadpb.LoadClient { return loadpb.NewLoadClient(two.A.Conn) }

// Load returns the traffic statistics that router A reports to the given user.
func (two *TwoRouters) Load(user string) *loadpb.GetLoadResponse {
	two.T.Helper()
	r, err := two.LoadClient().GetLoad(two.As(user), &loadpb.GetLoadRequest{Limit: 100})
	if err != nil {
		two.T.Fatal(err)
	}
	return r
}

// Audited returns the audit log.
func (two *TwoRouters) Audited() string {
	text, _ := os.ReadFile(two.AuditLog)
	return string(text)
}
