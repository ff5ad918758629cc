package admin

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// ListNamespaces returns the namespaces that the caller may see.
func (c *Cluster) ListNamespaces(ctx context.Context) (listed *pdpb.ListNamespacesResponse, err error) {
	err = c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		if listed, err = pd.ListNamespaces(ctx); err != nil {
			return c.Explain(err)
		}
		return nil
	})
	return listed, err
}

// NamespaceStatus returns the status of the named namespace. It fails if the namespace does not exist, or if the user
// may not see it.
func (c *Cluster) NamespaceStatus(ctx context.Context, name string) (*pdpb.NamespaceStatus, error) {
	listed, err := c.ListNamespaces(ctx)
	if err != nil {
		return nil, err
	}
	if found := FindNamespace(listed, name); found != nil {
		return found, nil
	}
	return nil, NoSuch("namespace", name)
}

// CopiedNamespace looks up the namespace of an import or export. An empty name means the root namespace, for which it
// returns an empty status.
func (c *Cluster) CopiedNamespace(ctx context.Context, name string) (*pdpb.NamespaceStatus, error) {
	if name == "" {
		return &pdpb.NamespaceStatus{Namespace: &pdpb.Namespace{}}, nil
	}
	status, err := c.NamespaceStatus(ctx, name)
	if err == nil && status.Namespace.Removing {
		return nil, exit.Negative(BeingRemoved(status.Namespace))
	}
	if err == nil && status.Namespace.Restoring != 0 {
		return nil, exit.Negative(BeingRestored(status.Namespace))
	}
	return status, err
}

// FindNamespace returns the namespace with the given name from a ListNamespaces response, or nil.
func FindNamespace(listed *pdpb.ListNamespacesResponse, name string) *pdpb.NamespaceStatus {
	for _, n := range listed.Namespaces {
		if n.Namespace.GetName() == name {
			return n
		}
	}
	return nil
}

// AddNamespace gives a namespace a random ID, and returns a function that adds the namespace to an access policy.
func AddNamespace(n *pdpb.Namespace) func(*pdpb.AccessPolicy) error {
	n.Id = max(1, rand.Uint64())
	n.Spreading, n.SpreadAtMs, n.Restoring = nil, 0, 0 // They describe the namespace from which this one is copied.
	return func(p *pdpb.AccessPolicy) error {
		if old := access.Find(p.Namespaces, n.Name); old != nil {
			return NamespaceExists(old)
		}
		p.Namespaces = append(p.Namespaces, n)
		return nil
	}
}

// AddNamespaceWithUser is like [AddNamespace], and adds a user of the same name, which reads and writes there with the token.
func AddNamespaceWithUser(n *pdpb.Namespace, token *pdpb.Secret) func(*pdpb.AccessPolicy) error {
	return addWithUser(n, []*pdpb.Secret{token}, nil)
}

// AddNamespaceWithCertificate is like [AddNamespaceWithUser], for a user that logs in with the certificate of that name.
func AddNamespaceWithCertificate(n *pdpb.Namespace, name string) func(*pdpb.AccessPolicy) error {
	return addWithUser(n, nil, []string{name})
}

func addWithUser(n *pdpb.Namespace, tokens []*pdpb.Secret, certificates []string) func(*pdpb.AccessPolicy) error {
	add := AddNamespace(n)
	return func(p *pdpb.AccessPolicy) error {
		if access.Find(p.Users, n.Name) != nil {
			return exit.Negative(fmt.Errorf("user %q exists already: choose another name, or create the namespace without a user", n.Name))
		}
		p.Users = append(p.Users, &pdpb.User{Name: n.Name, Namespace: n.Name, Roles: []string{access.RoleReadWrite}, Tokens: tokens, Certificates: certificates})
		return add(p)
	}
}

// NamespaceExists returns the error for an attempt to create a namespace whose name is taken. The argument is the
// existing namespace.
func NamespaceExists(n *pdpb.Namespace) error {
	if n.Removing {
		return exit.Negative(BeingRemoved(n))
	}
	return exit.Negative(fmt.Errorf("namespace %q exists already", n.Name))
}

// BeingRestored returns the error for a use of a namespace whose keys a restore has begun to replace.
func BeingRestored(n *pdpb.Namespace) error {
	if n.Etcd {
		return fmt.Errorf("namespace %q is being restored or imported: repeat miructl backup restore --namespace %[1]s --replace, or miructl import etcd", n.Name)
	}
	return fmt.Errorf("namespace %q is being restored: finish with miructl backup restore --namespace %[1]s --replace", n.Name)
}

// BeingRemoved returns the error for a use of a namespace whose removal has begun.
func BeingRemoved(n *pdpb.Namespace) error {
	return fmt.Errorf("namespace %q is being removed: finish with miructl namespace rm %[1]s", n.Name)
}
