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

// protect sets the administrator's password and enables authentication. It must run before the router starts. The
// placement driver's flag --admin-password-file is not enough, because that flag does not protect a cluster that an
// earlier run has created without a password.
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

// protectBeforeStores enables authentication before the stores start, if the routers run in the stores' processes.
// Those routers thus never serve without authentication.
//
// This works only for an existing cluster, because a new cluster cannot have users until its stores have joined. For
// a new cluster, plan.combine makes the placement driver set a random password at the cluster's creation.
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

// shareWithDefaultUser makes the user "default" an administrator with the given password, so that Redis clients can
// log in without a user name. An existing user of that name is left unchanged if it was set up for another purpose.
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
