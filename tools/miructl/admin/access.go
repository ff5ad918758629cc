package admin

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// ChangeAccess changes the access policy. An error that it returns determines the command's exit code.
func (c *Cluster) ChangeAccess(ctx context.Context, pd *pdclient.Client, edit func(*pdpb.AccessPolicy) error) (*pdpb.SetAccessResponse, error) {
	var invalid error
	var sent bool
	changed, err := pd.ChangeAccess(ctx, func(p *pdpb.AccessPolicy) error {
		invalid = edit(p)
		sent = true
		return invalid
	})
	switch {
	case invalid != nil:
		return nil, invalid
	case err != nil && sent:
		return nil, ExplainSentChange(err)
	case err != nil:
		return nil, c.Explain(err)
	}
	return changed, nil
}

// ExplainSentChange marks the error of a change of the access policy as uncertain, unless the change was surely
// refused. An earlier call must have shown that the caller's credentials were valid.
//
// A failed authentication is uncertain too. The client repeats a change whose reply is late or lost, and the first
// attempt may have replaced the caller's own password or token.
func ExplainSentChange(err error) error {
	switch {
	case status.Code(err) == codes.Unauthenticated:
		return exit.Uncertain(fmt.Errorf("the change may have been made, because your credentials stopped working during it: %w", err))
	case pdclient.Refused(err):
		return err
	}
	return exit.Uncertain(fmt.Errorf("the change may or may not have been made: %w", err))
}

// AccessRevision returns the revision of the access policy, which grows with each change of users, roles, quotas
// or namespaces.
func (c *Cluster) AccessRevision(ctx context.Context) (revision uint64, err error) {
	err = c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		p, err := pd.GetAccess(ctx)
		revision = p.GetRevision()
		return err
	})
	return revision, err
}

// WhoAmI returns the user as which the cluster knows the caller.
func (c *Cluster) WhoAmI(ctx context.Context) (me *pdpb.WhoAmIResponse, err error) {
	err = c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		if me, err = pd.WhoAmI(ctx); err != nil {
			return c.Explain(err)
		}
		return nil
	})
	return me, err
}

// NoSuch returns the error for a user, role or namespace that does not exist.
func NoSuch(kind, name string) error {
	return exit.Negative(fmt.Errorf("%s %q does not exist: see miructl %[1]s ls", kind, name))
}
