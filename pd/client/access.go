package client

import (
	"context"
	"errors"
	"math/rand/v2"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// With these metadata keys, a router or driver names the client on whose behalf it calls. A driver accepts them only
// from the cluster's own processes.
const (
	UserKey      = "miruvor-user"
	RemoteKey    = "miruvor-remote"
	TokenNameKey = "miruvor-token-name-bin"
)

// OnBehalfOf returns a context whose calls have the rights of a user that the router has authenticated.
func OnBehalfOf(ctx context.Context, user, remote string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, UserKey, user, RemoteKey, remote)
}

// WithTokenName adds the name of the user's token to a context of OnBehalfOf, for the audit log.
func WithTokenName(ctx context.Context, name string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, TokenNameKey, name)
}

// GetAccess returns the access policy, without the salts and hashes of passwords and tokens.
func (c *Client) GetAccess(ctx context.Context) (*pdpb.AccessPolicy, error) {
	resp, err := callAccess(ctx, c, "get users", pdpb.AccessClient.GetAccess, &pdpb.GetAccessRequest{})
	return resp.GetPolicy(), err
}

// ExportAccess returns the whole access policy, including the salts and hashes of passwords and tokens.
func (c *Client) ExportAccess(ctx context.Context) (*pdpb.AccessPolicy, error) {
	resp, err := callAccess(ctx, c, "export users", pdpb.AccessClient.ExportAccess, &pdpb.ExportAccessRequest{KnowsNamespaces: true})
	return resp.GetPolicy(), err
}

// EditAccess changes the access policy atomically and returns the new revision. It passes the result of GetAccess to
// the callback, which edits the policy in place. After a concurrent change, the callback runs again on the new
// policy.
func (c *Client) EditAccess(ctx context.Context, edit func(*pdpb.AccessPolicy) error) (revision uint64, err error) {
	resp, err := c.ChangeAccess(ctx, edit)
	return resp.GetRevision(), err
}

// ChangeAccess edits the access policy atomically, as EditAccess does. Its result also lists the routers that have
// not confirmed the change.
func (c *Client) ChangeAccess(ctx context.Context, edit func(*pdpb.AccessPolicy) error) (*pdpb.SetAccessResponse, error) {
	return c.changeAccess(ctx, true, edit)
}

// MirrorAccess edits the access policy of a standby cluster, and marks the change as copied from the primary cluster.
// Otherwise it works like ChangeAccess.
func (c *Client) MirrorAccess(ctx context.Context, edit func(*pdpb.AccessPolicy) error) error {
	_, err := c.changeAccess(ctx, false, edit)
	return err
}

func (c *Client) changeAccess(ctx context.Context, local bool, edit func(*pdpb.AccessPolicy) error) (*pdpb.SetAccessResponse, error) {
	for range maxEdits {
		policy, err := c.GetAccess(ctx)
		if err != nil {
			return nil, err
		}
		if err := edit(policy); err != nil {
			return nil, err
		}
		req := &pdpb.SetAccessRequest{Policy: policy, Nonce: rand.Uint64(), Local: local, KnowsStorageQuotas: true, KnowsNamespaces: true, KnowsEviction: true}
		resp, err := callAccess(ctx, c, "change users", pdpb.AccessClient.SetAccess, req)
		if !resp.GetConflict() {
			return resp, err
		}
	}
	return nil, errors.New("other administrators keep changing users and roles: try again")
}

// ListNamespaces returns the namespaces that the caller may see.
func (c *Client) ListNamespaces(ctx context.Context) (*pdpb.ListNamespacesResponse, error) {
	return callAccess(ctx, c, "list namespaces", pdpb.AccessClient.ListNamespaces, &pdpb.ListNamespacesRequest{})
}

// WhoAmI describes the caller.
func (c *Client) WhoAmI(ctx context.Context) (*pdpb.WhoAmIResponse, error) {
	return callAccess(ctx, c, "identify the user", pdpb.AccessClient.WhoAmI, &pdpb.WhoAmIRequest{})
}

// SetPassword replaces the caller's passwords.
func (c *Client) SetPassword(ctx context.Context, password *pdpb.Secret) (*pdpb.SetPasswordResponse, error) {
	return callAccess(ctx, c, "set password", pdpb.AccessClient.SetPassword, &pdpb.SetPasswordRequest{Password: password})
}

func callAccess[Req, Resp any](ctx context.Context, c *Client, what string,
	method func(pdpb.AccessClient, context.Context, Req, ...grpc.CallOption) (Resp, error), req Req,
) (resp Resp, err error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	err = c.call(ctx, what, func(ctx context.Context, at endpoint) (err error) {
		resp, err = method(pdpb.NewAccessClient(at.conn), ctx, req)
		return err
	})
	return resp, err
}
