package admin

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// ChangeAccess lets the callback edit the cluster's access policy, and saves the result. It wraps the placement
// driver's errors so that miructl exits with the right code.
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

// ExplainSentChange handles the error of a request that changes the access policy. Unless the request was certainly
// refused, it marks the outcome as unknown.
//
// Even an authentication error leaves the outcome unknown. A first attempt, whose reply was lost, may have replaced
// the caller's own password or token, which makes the retry fail. Use this function only after the same credentials
// have worked once. Otherwise it would report a mistyped password as an unknown outcome.
func ExplainSentChange(err error) error {
	switch {
	case status.Code(err) == codes.Unauthenticated:
		return exit.Uncertain(fmt.Errorf("the change may have been made, because your credentials stopped working during it: %w", err))
	case pdclient.Refused(err):
		return err
	}
	return exit.Uncertain(fmt.Errorf("the change may or may not have been made: %w", err))
}

// TryAccessChange returns the error that an edit of the access policy would have, and changes nothing.
func (c *Cluster) TryAccessChange(ctx context.Context, edit func(*pdpb.AccessPolicy) error) error {
	return c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		p, err := pd.GetAccess(ctx)
		if err != nil {
			return err
		}
		return edit(p)
	})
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

// WhoAmI asks the cluster which user the caller is logged in as.
func (c *Cluster) WhoAmI(ctx context.Context) (me *pdpb.WhoAmIResponse, err error) {
	err = c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		if me, err = pd.WhoAmI(ctx); err != nil {
			return c.Explain(err)
		}
		return nil
	})
	return me, err
}

// DropIgnoredToken stops sending a token that a cluster without authentication does not know, such as that of a lost
// cluster. The cluster would refuse it as soon as the command has created a namespace. Any error is left to the next call.
func (c *Cluster) DropIgnoredToken(ctx context.Context) {
	if login, err := c.Credentials(); err != nil || !access.IsToken(login.Secret) {
		return
	}
	me, err := c.WhoAmI(ctx)
	if err != nil || me.Enabled || me.User != nil {
		return
	}
	// A token that may be a namespace's cannot read the policy, and must stay refused.
	if _, err := c.AccessRevision(ctx); err == nil {
		c.Credentials = func() (access.Credentials, error) { return access.Credentials{}, nil }
	}
}

// NoSuch returns the error for a user, role or namespace that does not exist.
func NoSuch(kind, name string) error {
	return exit.Negative(fmt.Errorf("%s %q does not exist: see miructl %[1]s ls", kind, name))
}

// Unauthenticated reports whether a router or a placement driver has found the credentials missing or wrong.
func Unauthenticated(err error) bool {
	if failed, ok := errors.AsType[*client.Error](err); ok {
		return failed.Reason == kvpb.Reason_REASON_UNAUTHENTICATED
	}
	return status.Code(err) == codes.Unauthenticated
}
