package guard_test

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// withNamespaces adds the namespaces shop and wiki to a policy, and puts its user into one.
func withNamespaces(p *pdpb.AccessPolicy, namespace string) *pdpb.AccessPolicy {
	p.Keyspaces = pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED
	p.Namespaces = []*pdpb.Namespace{{Name: "shop", Id: 1}, {Name: "wiki", Id: 2, Spread: true, ConcurrentPipelines: true}}
	p.Users[0].Namespace = namespace
	return p
}

func withGrants(p *pdpb.AccessPolicy, roles []string, prefixes ...string) *pdpb.AccessPolicy {
	u := p.Users[0]
	u.Roles, u.Grants = roles, nil
	for _, prefix := range prefixes {
		u.Grants = append(u.Grants, &pdpb.Grant{Prefix: []byte(prefix), Read: true})
	}
	return p
}

var everyKeyspace = []keyspace.Keyspace{
	{},
	{DB: 1},
	{DB: 15},
	{Namespace: keyspace.Namespace{Name: "shop"}},
	{Namespace: keyspace.Namespace{Name: "shop"}, DB: 11},
	{Namespace: keyspace.Namespace{Name: "shop", Spread: true}},
	{Namespace: keyspace.Namespace{Name: "shop2"}},
	{Namespace: keyspace.Namespace{Name: "wiki", Spread: true}, DB: 3},
}

// expectReadable compares the check of a key, the spans and the check of a scan with want.
func expectReadable(t *testing.T, c *guard.Caller, key []byte, want bool) {
	t.Helper()
	spans, _ := c.ReadableSpans()
	scans := c.AuthorizeSpan("test", access.Read, guard.Span{Start: key, End: append(key[:len(key):len(key)], 0)}) == nil
	if c.MayRead(key) != want || spans.Contains(key) != want || scans != want {
		t.Errorf("%q: get %v, spans %v, scan %v; want %v", key, c.MayRead(key), spans.Contains(key), scans, want)
	}
}

func TestGrantsApplyInEveryDatabaseOfOneNamespace(t *testing.T) {
	for name, own := range map[string]keyspace.Namespace{"": {}, "shop": {Name: "shop"}, "wiki": {Name: "wiki", Spread: true}} {
		// The last two are the beginnings of reserved prefixes.
		_, c := enforcing(withGrants(withNamespaces(policy("secret", nil), name), nil, "app/", "_", "{"))
		for _, k := range everyKeyspace {
			for key, granted := range map[string]bool{"app/x": true, "_x": true, "{t}x": true, "ap": false, "other": false} {
				expectReadable(t, c, k.Key([]byte(key)), granted && k.Namespace == own)
			}
		}
	}
}

func TestOnlyAUserOfTheRootCanBeGrantedAnotherNamespace(t *testing.T) {
	for name, want := range map[string]bool{"": true, "wiki": false} {
		_, c := enforcing(withGrants(withNamespaces(policy("secret", nil), name), nil, "{__ns:shop__}"))
		expectReadable(t, c, []byte("{__ns:shop__}3:cart"), want)
	}
}

func TestNoRoleTakesAUserOrTokenOutOfItsNamespace(t *testing.T) {
	roles := []string{access.RoleAdmin, access.RoleMonitor}
	_, user := enforcing(withGrants(withNamespaces(policy("secret", nil), "shop"), roles))
	p := withGrants(withNamespaces(policy("secret", nil), ""), roles)
	text, secret := access.NewToken("shop")
	secret.Namespace = "shop"
	p.Users[0].Tokens = []*pdpb.Secret{secret}
	g, _ := enforcing(p)
	token := g.NewCaller(protocol.GRPC, &net.TCPAddr{})
	token.Present(nil, dial.Header("", text, ""))

	shop := keyspace.Namespace{Name: "shop"}
	for _, c := range []*guard.Caller{user, token} {
		for _, k := range everyKeyspace {
			expectReadable(t, c, k.Key([]byte("k")), k.Namespace == shop)
			channel := append(k.Namespace.Prefix(), "news"...)
			if c.MayReceive(channel) != (k.Namespace == shop) {
				t.Errorf("channel %q: %v", channel, c.MayReceive(channel))
			}
		}
		viewer, _ := c.View("test")
		if s := c.Standing(); s.Administers || s.Monitors || viewer.SeesCluster() || viewer.SeesUser("ann") != (c == user) ||
			c.AuthorizeSpan("test", access.Read, guard.Span{}) == nil || c.AuthorizeChannel("test", access.Read, nil, true) == nil {
			t.Errorf("the caller reaches beyond its namespace: %+v", s)
		}
		if d := c.AuthorizeSpan("test", access.Admin, guard.Span(shop.Ranges()[0])); d != nil {
			t.Errorf("its own namespace: %v", d)
		}
	}
}

func TestTheNamespaceIsThatOfTheUserElseOfTheRouter(t *testing.T) {
	for _, enabled := range []bool{true, false} {
		for _, c := range []struct{ ofUser, ofRouter, want string }{{"", "", ""}, {"wiki", "", "wiki"}, {"", "shop", "shop"}, {"wiki", "gone", "wiki"}} {
			p := withNamespaces(policy("secret", nil), c.ofUser)
			p.Enabled = enabled
			_, caller := enforcing(p)
			caller.SetDefaultNamespace(c.ofRouter)
			n, ok := caller.Namespace()
			if !ok || n.Name != c.want || n.ConcurrentPipelines != (c.want == "wiki") {
				t.Errorf("%+v with authentication %v: %+v, %v", c, enabled, n, ok)
			}
			expect(t, caller, allowed, get(string(n.Database(2).Key([]byte("r")))))
		}
	}
}

func TestAMissingDefaultNamespaceIsNotTheRoot(t *testing.T) {
	g := guard.Open()
	c := g.NewCaller(protocol.Redis, &net.TCPAddr{})
	c.SetDefaultNamespace("shop")
	if _, ok := c.Namespace(); ok || !errors.Is(c.Err(), guard.ErrNoNamespace) {
		t.Errorf("the caller is served: %v", c.Err())
	}
	expect(t, c, denied, get("k"))
	p := &pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1}}}
	g.Enforce(p)
	if n, ok := c.Namespace(); !ok || n.ID != 1 {
		t.Errorf("after its creation: %+v, %v", n, ok)
	}
	g.Enforce(&pdpb.AccessPolicy{Keyspaces: p.Keyspaces, Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1, Removing: true}}})
	expect(t, c, denied, put("{__ns:shop__}0:k"))
}

func TestTheClientsOfANamespaceShareItsQuota(t *testing.T) {
	p := withNamespaces(policy("secret", nil), "shop")
	p.Enabled = false
	p.Namespaces[0].Quota = &pdpb.Quota{RequestsPerSecond: 1}
	g, member := enforcing(p)
	byDefault, ofRoot := g.NewCaller(protocol.Redis, &net.TCPAddr{}), g.NewCaller(protocol.Redis, &net.TCPAddr{})
	byDefault.SetDefaultNamespace("shop")
	measure := func() (string, int, int) { return "test", 50, 0 }
	if d := member.Charge(measure); d != nil {
		t.Fatal(d)
	}
	if d := byDefault.Charge(measure); !strings.Contains(d.GetMessage(), "namespace shop is over its quota") || !g.Throttles("shop") {
		t.Errorf("another client of the namespace: %v", d)
	}
	if d := ofRoot.Charge(measure); d != nil || len(g.QuotaUsage()) > 0 {
		t.Errorf("a client of the root: %v; users with quotas: %v", d, g.QuotaUsage())
	}
}

func TestTheRefusalOfDatabasesNamesOnlyAReadableKey(t *testing.T) {
	p := withGrants(policy("secret", nil), nil, "__db:a")
	g, c := enforcing(p)
	if d := c.AuthorizeDatabases("select"); d.GetReason() != kvpb.Reason_REASON_NOT_READY {
		t.Errorf("before the check: %v", d)
	}
	p = withGrants(policy("secret", nil), nil, "__db:a")
	p.Keyspaces = pdpb.KeyspaceState_KEYSPACE_STATE_CHECKING
	g.Enforce(p)
	for key, named := range map[string]bool{"__db:a1": true, "__db:b1": false} {
		g.SetBlockingKey([]byte(key))
		if d := c.AuthorizeDatabases("select"); d.GetReason() != kvpb.Reason_REASON_UNIMPLEMENTED || strings.Contains(d.Message, key) != named {
			t.Errorf("%s: %v", key, d)
		}
	}
	expect(t, c, allowed, get("__db:a1"))
}

func TestChecksInANamespaceDoNotAllocate(t *testing.T) {
	_, c := enforcing(withNamespaces(policy("secret", nil), "shop"))
	r := get("{__ns:shop__}3:r")
	expect(t, c, allowed, r)
	if n := testing.AllocsPerRun(10, func() {
		c.Namespace()
		c.Authorize("test", r)
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
