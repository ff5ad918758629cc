package resp_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Clients such as redis-cli go on after a failed login.
func TestALoginThatFailsOnARouterWithoutTheFirstTenantDoesNotEndInTheRoot(t *testing.T) {
	token, _ := access.NewToken("t")
	notice := func(g *guard.Guard) { g.NewWitness().Notice(1, 1) }
	policy := func(g *guard.Guard) {
		g.Enforce(&pdpb.AccessPolicy{
			Revision: 1, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
			Namespaces: []*pdpb.Namespace{{Id: 1, Name: "shop"}}, Users: []*pdpb.User{{Name: "shop", Namespace: "shop"}},
		})
	}
	nothing := func(*guard.Guard) {}
	for name, c := range map[string]struct {
		beforeLogin, afterLogin func(*guard.Guard)
		want                    string
	}{
		"the notice comes first":   {notice, nothing, "-LOADING"},
		"the notice comes later":   {nothing, notice, "-LOADING"},
		"the policy comes instead": {nothing, policy, "-NOAUTH"},
	} {
		for _, login := range [][]string{{"auth", token}, {"auth", "shop", "secret"}} {
			waittest.InVirtualTime(t, func(t *testing.T) {
				g := guard.Open()
				conn := resptest.Dial(t, resptest.NewStore(), func(config *resp.Config) { config.Guard = g })
				c.beforeLogin(g)
				if got := conn.Do(login...); !strings.HasPrefix(got, "-") {
					t.Errorf("%s: the login gets %q", name, got)
				}
				c.afterLogin(g)
				if got := conn.Do("set", "k", "1"); !strings.HasPrefix(got, c.want) {
					t.Errorf("%s: a write after %.12q gets %q, want %s", name, login, got, c.want)
				}
			})
		}
	}
}
