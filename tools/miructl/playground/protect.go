package playground

import (
	"context"
	"fmt"

	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// protect sets the administrator's password and enables authentication. It must precede the start of
// the router. The driver's own flag would leave the data of an earlier, open run unprotected.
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
			policy.Enabled = true
			return nil
		})
		return err == nil, stage{text: fmt.Sprintf("the password could not be set: %v", err)}
	})
}

// asAdministrator adds the password, if there is one, to the calls of a context.
func (p *Playground) asAdministrator(ctx context.Context) context.Context {
	if p.config.AdminPassword == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, pdclient.AuthorizationKey, dial.Header(access.FirstAdministrator, p.config.AdminPassword, ""))
}
