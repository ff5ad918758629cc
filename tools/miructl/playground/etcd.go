package playground

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
)

// etcdName is the default of the router's --etcd-namespace.
const etcdName = "etcd"

// prepareEtcd creates the namespace that the router's port for etcd's API serves, unless it exists. Afterwards p.hasEtcd
// says whether the port is usable. An ephemeral playground gets no namespace, as with [Playground.prepareDemo], and
// neither does a cluster with authentication, which the port refuses.
func (p *Playground) prepareEtcd(ctx context.Context, pd *pdclient.Client) error {
	policy, err := pd.GetAccess(ctx)
	if err != nil || p.config.Ephemeral || policy.Enabled {
		return err
	}
	switch n := access.Find(policy.Namespaces, etcdName); {
	case n == nil && p.reused && policy.GetKeyspaces() == pdpb.KeyspaceState_KEYSPACE_STATE_UNSPECIFIED:
		return errors.New("the data is from an old release: run miructl cluster level raise, and start the playground again")
	case n == nil:
		err = p.createEtcd(ctx, pd)
	case !n.Etcd || n.Removing:
		err = fmt.Errorf("another namespace has the name %s: create one with --etcd, and give its name to the router's --etcd-namespace", etcdName)
	}
	p.hasEtcd = err == nil
	return err
}

// createEtcd writes the first record before the namespace, because an etcd without it counts as damaged.
func (p *Playground) createEtcd(ctx context.Context, pd *pdclient.Client) error {
	if err := awaitNamespaces(ctx, pd); err != nil {
		return err
	}
	conn, err := dial.GRPC("passthrough:///"+p.plan.router.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := kvpb.NewKVClient(conn).SetEtcd(ctx, &kvpb.SetEtcdRequest{Namespace: etcdName, Create: true}); err != nil {
		return err
	}
	_, err = pd.EditAccess(ctx, admin.AddNamespace(&pdpb.Namespace{Name: etcdName, Etcd: true}))
	return err
}
