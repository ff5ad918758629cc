package playground

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// protect sets the administrator's password and enables authentication. It must run before the router starts.
//
// The placement driver's flag --admin-password-file cannot replace this method, because the flag affects only new
// clusters. The playground may be restarting an existing cluster that has no password.
func (p *Playground) protect(ctx context.Context, pd *pdclient.Client) error {
	if p.config.AdminPassword == "" {
		return nil
	}
	secret, err := access.HashPassword(p.config.AdminPassword, access.Iterations)
	if err != nil {
		return err
	}
	return p.await(ctx, func() (bool, stage) {
		_, err := pd.EditAccess(ctx, func(policy *pdpb.AccessPolicy) error {
			access.ResetAdministrator(policy, secret)
			shareWithDefaultUser(policy, secret)
			policy.Enabled = true
			return nil
		})
		return err == nil, stage{text: fmt.Sprintf("the password could not be set: %v", err)}
	})
}

// protectBeforeStores enables authentication before the stores start, if each store's process includes a router.
// Those routers must never serve without a password.
//
// This works only for an existing cluster, because the users of a new cluster cannot be edited until its stores have
// joined. A new cluster is protected by a temporary random password instead (see plan.combine).
func (p *Playground) protectBeforeStores(ctx context.Context, pd *pdclient.Client) error {
	if !p.plan.combined() || p.config.AdminPassword == "" {
		return nil
	}
	var exists bool
	err := p.await(ctx, func() (bool, stage) {
		status, err := pd.ClusterStatus(ctx)
		exists = status.GetShardsTotal() > 0
		return err == nil, stage{text: fmt.Sprintf("waiting for the placement driver: %v", err)}
	})
	if err != nil || !exists {
		return err
	}
	return p.protect(ctx, pd)
}

// shareWithDefaultUser gives the administrator's password to the user "default", so that Redis clients can log in
// without a user name. If that user is missing, it is created as an administrator. An existing user is left unchanged
// if it is anonymous, is limited to a namespace, or is not an administrator.
func shareWithDefaultUser(policy *pdpb.AccessPolicy, password *pdpb.Secret) {
	u := access.Find(policy.Users, access.DefaultUser)
	if u == nil {
		u = &pdpb.User{Name: access.DefaultUser, Roles: []string{access.RoleAdmin}}
		policy.Users = append(policy.Users, u)
	}
	if slices.Contains(u.Roles, access.RoleAdmin) && !u.Anonymous && u.Namespace == "" {
		u.Passwords = []*pdpb.Secret{password}
	}
}

// asAdministrator returns a context whose gRPC calls carry the administrator's credentials, if a password is
// configured.
func (p *Playground) asAdministrator(ctx context.Context) context.Context {
	if p.config.AdminPassword == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, pdclient.AuthorizationKey, dial.Header(access.FirstAdministrator, p.config.AdminPassword, ""))
}
