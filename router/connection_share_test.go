package router_test

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestAGoClientBeyondTheShareOfConnectionsGetsBusy(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const maxClients = 8
		token, secret := access.NewToken("t")
		policy := &pdpb.AccessPolicy{
			Enabled: true, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
			Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1}, {Name: "wiki", Id: 2}},
			Users:      []*pdpb.User{{Name: "tenant", Namespace: "shop", Roles: []string{access.RoleAdmin}, Tokens: []*pdpb.Secret{secret}}},
		}
		h := &livetest.Fixture{Cluster: routertest.New(t, 3, 1)}
		h.Serve(t, router.Config{MaxClients: maxClients, Placement: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: h.Cluster}, Policy: policy}})
		waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })
		for range maxClients {
			_, err := h.Client(t, client.Options{Token: token, Timeout: time.Second}).Put(livetest.Within(t, 2*time.Second), []byte(ownKey), nil)
			if err == nil {
				continue
			}
			if !strings.Contains(err.Error(), "refused BUSY: namespace shop has its share") {
				t.Fatal(err)
			}
			return
		}
		t.Fatal("no client was refused")
	})
}
