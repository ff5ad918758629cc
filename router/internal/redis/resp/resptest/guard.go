package resptest

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// These are the namespaces of NamespacePolicy. Shop lies in one shard, and Wiki is spread over all shards.
var (
	Shop = keyspace.Namespace{Name: "shop"}
	Wiki = keyspace.Namespace{Name: "wiki", Spread: true}
)

// NamespacePolicy returns an access policy with one administrator for each namespace: the root, "shop" and "wiki". A
// further user in "shop" may use only keys and channels that begin with "own:". Each password is "pw".
func NamespacePolicy(enabled bool) *pdpb.AccessPolicy {
	secret, _ := access.HashPassword("pw", 1)
	user := func(name, namespace string, roles []string, grants ...*pdpb.Grant) *pdpb.User {
		return &pdpb.User{Name: name, Namespace: namespace, Roles: roles, Grants: grants, Passwords: []*pdpb.Secret{secret}}
	}
	admin, own := []string{access.RoleAdmin}, []byte("own:")
	return &pdpb.AccessPolicy{
		Enabled: enabled, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
		Namespaces: []*pdpb.Namespace{{Name: Shop.Name, Id: 1}, {Name: Wiki.Name, Id: 2, Spread: true}},
		Users: []*pdpb.User{
			user("root", "", admin), user("shop", Shop.Name, admin), user("wiki", Wiki.Name, admin),
			user("clerk", Shop.Name, nil, &pdpb.Grant{Prefix: own, Read: true, Write: true}, &pdpb.Grant{Prefix: own, Channel: true, Read: true}),
		},
	}
}

// GuardWithNamespaces returns a guard with NamespacePolicy and without authentication.
func GuardWithNamespaces() *guard.Guard {
	g := guard.Open()
	g.Enforce(NamespacePolicy(false))
	return g
}

// InShop puts all connections of a server into the namespace Shop.
func InShop(c *resp.Config) { c.Guard, c.Namespace = GuardWithNamespaces(), Shop.Name }

// GuardWith returns a guard whose anonymous user has only these grants.
func GuardWith(grants ...*pdpb.Grant) *guard.Guard {
	g := guard.Open()
	g.Enforce(&pdpb.AccessPolicy{Revision: 1, Enabled: true, Users: []*pdpb.User{{Name: access.DefaultUser, Anonymous: true, Grants: grants}}})
	return g
}

// GuardWithQuota returns a guard that enforces a quota. The guard's clock is stopped, so a rate quota never refills.
func GuardWithQuota(quota *pdpb.Quota) *guard.Guard {
	audit, _ := access.OpenAudit("", slog.New(slog.DiscardHandler))
	g := guard.New(audit, func() time.Time { return time.Unix(1, 0) })
	g.Enforce(&pdpb.AccessPolicy{Quota: quota})
	return g
}

// CountingGuard returns a guard that always finds ten keys of ten bytes when it counts the usage of a quota.
func CountingGuard(t *testing.T) *guard.Guard {
	g := guard.Open()
	var counting sync.WaitGroup
	t.Cleanup(counting.Wait)
	counting.Go(func() {
		g.CountData(t.Context(), guard.Sources{Scan: func(_ context.Context, _ guard.Span, _ bool, visit func([]byte, uint64) bool) error {
			for n := 0; n < 10 && visit(nil, 10); n++ {
			}
			return nil
		}}, slog.New(slog.DiscardHandler))
	})
	return g
}

// Limit gives a CountingGuard a quota for the whole cluster, and waits until the quota is enforced. Nil removes the
// quota.
func Limit(t *testing.T, g *guard.Guard, q *pdpb.Quota) {
	g.Enforce(&pdpb.AccessPolicy{Quota: q, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED})
	waittest.Until(t, "the data is counted", func() bool {
		return q == nil || g.QuotaUsage()[""].Keys+g.QuotaUsage()[""].StorageBytes > 0
	})
}
