package fairness

import (
	"context"
	"fmt"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

const password = "of a throwaway cluster"

// tenant is a user in a namespace of one shard. Each exists once for etcd's API, and once for the other protocols.
type tenant struct {
	user, namespace string
	shard           int // among the cluster's first shards
}

var greedy = tenant{user: "greedy", namespace: "greedy"}

// place says what a quiet tenant shares with the greedy one. All three stores have every shard.
type place struct {
	name string
	tenant
	router int
}

var places = []place{
	{"same namespace", tenant{user: "colleague", namespace: greedy.namespace}, otherRouter},
	{"same shard", tenant{user: "neighbour", namespace: "neighbour"}, otherRouter},
	{"same stores", tenant{user: "distant", namespace: "distant", shard: 1}, otherRouter},
	{"same router", tenant{user: "visitor", namespace: "visitor", shard: 2}, greedyRouter},
}

// appliesTo is false within one etcd, whose commands take effect one after the other, as they do in etcd itself.
func (p place) appliesTo(etcd bool) bool { return !etcd || p.namespace != greedy.namespace }

func (t tenant) userName(etcd bool) string {
	if etcd {
		return t.user + "-etcd"
	}
	return t.user
}

// namespaceName appends a number that puts the namespace into the tenant's shard.
func (t tenant) namespaceName(etcd bool) string {
	base := tenant{user: t.namespace}.userName(etcd)
	for n := 0; ; n++ {
		name := fmt.Sprint(base, "-", n)
		if partition.Even(shards)[t.shard].Contains(partition.Of(keyspace.Namespace{Name: name}.Prefix())) {
			return name
		}
	}
}

func (s *study) addTenants(ctx context.Context) error {
	secret, err := access.HashPassword(password, access.Iterations)
	if err != nil {
		return err
	}
	user := func(name, namespace string) *pdpb.User {
		return &pdpb.User{Name: name, Namespace: namespace, Passwords: []*pdpb.Secret{secret}, Grants: []*pdpb.Grant{{Admin: true}}}
	}
	users := []*pdpb.User{user("admin", "")}
	for _, each := range append([]place{{tenant: greedy}}, places...) {
		for _, etcd := range []bool{false, true} {
			name := each.namespaceName(etcd)
			users = append(users, user(each.userName(etcd), name))
			if each.user != each.namespace { // That namespace exists already.
				continue
			}
			if _, err := s.running.Miructl(ctx, s.BinDir, "namespace", "create", name, fmt.Sprint("--etcd=", etcd)); err != nil {
				return err
			}
		}
	}
	pd, err := s.running.OpenPD()
	if err != nil {
		return err
	}
	defer pd.Close()
	_, err = pd.EditAccess(ctx, func(p *pdpb.AccessPolicy) error {
		p.Enabled, p.Users = true, users
		return nil
	})
	return err
}
