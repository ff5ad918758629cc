package console

import (
	"context"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// withTenant adds two namespaces, and the user tenant, who has every role in shop.
func withTenant(t *testing.T) *pdpb.AccessPolicy {
	p := users(t)
	secret, err := access.HashPassword("tenant-secret", 1)
	if err != nil {
		t.Fatal(err)
	}
	p.Keyspaces, p.Namespaces = pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, twoNamespaces()
	p.Users = append(p.Users, &pdpb.User{
		Name: "tenant", Namespace: "shop", Roles: []string{access.RoleAdmin, access.RoleMonitor}, Passwords: []*pdpb.Secret{secret},
	})
	return p
}

func twoNamespaces() []*pdpb.Namespace {
	return []*pdpb.Namespace{{Name: "shop", Id: 1}, {Name: "wiki", Id: 2}}
}

func (*fakeCluster) ListNamespaces(context.Context) (*pdpb.ListNamespacesResponse, error) {
	listed := &pdpb.ListNamespacesResponse{Obstacle: "names a key"}
	for _, n := range twoNamespaces() {
		listed.Namespaces = append(listed.Namespaces, &pdpb.NamespaceStatus{Namespace: n})
	}
	return listed, nil
}

func TestAUserSeesOnlyItsOwnNamespace(t *testing.T) {
	f := open(t, withTenant(t), Options{})
	for user, want := range map[string]string{"monitor": "shop wiki", "tenant": "shop", "guest": ""} {
		got := get[struct {
			Namespaces []struct{ Namespace struct{ Name string } }
			Obstacle   string
		}](f, "namespaces", f.login(user))
		var names []string
		for _, n := range got.Namespaces {
			names = append(names, n.Namespace.Name)
		}
		if strings.Join(names, " ") != want || got.Obstacle != "" {
			t.Errorf("%s sees %+v", user, got)
		}
	}
	session := get[sessionView](f, "session", f.login("tenant"))
	if session.MayView || !session.HasKeyspaces {
		t.Errorf("the tenant's session: %+v", session)
	}
}
