package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// With these metadata keys, a router or driver names the client on whose behalf it calls. A driver accepts them only
// from the cluster's own processes.
const (
	UserKey      = "miruvor-user"
	RemoteKey    = "miruvor-remote"
	TokenNameKey = "miruvor-token-name-bin"
)

// errNoUsers means that the router requires authentication, but the driver's release is too old to support users. A
// driver of such a release normally cannot lead a cluster that has users. It is either a former leader, or runs on an
// old copy of etcd. After this error, the router tries another driver.
var errNoUsers = errors.New("this cluster has users, and the placement driver is too old to know them: " +
	"upgrade it, or restart this router to serve without users")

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
	if status.Code(err) == codes.Unimplemented {
		err = refusal{status.Error(codes.Unimplemented, "the placement driver runs a release that cannot export the hashes of users: upgrade it")}
	}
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
		read, err := callAccess(ctx, c, "get users", pdpb.AccessClient.GetAccess, &pdpb.GetAccessRequest{})
		if err != nil {
			return nil, err
		}
		policy := read.GetPolicy()
		// atLevel is true if the cluster's feature level supports namespaces. Only then does the driver fill in
		// Keyspaces. At a lower level, the edit must not add namespaces. A driver of an older release could still
		// become leader, and would drop the namespaces.
		atLevel := policy.GetKeyspaces() != pdpb.KeyspaceState_KEYSPACE_STATE_UNSPECIFIED
		if err := edit(policy); err != nil {
			return nil, err
		}
		if !atLevel && namesNamespace(policy) {
			return nil, refusal{status.Error(codes.FailedPrecondition, noNamespaces)}
		}
		limitsStorage := hasStorageQuota(policy)
		if limitsStorage && !read.KnowsStorageQuotas {
			return nil, refusal{status.Error(codes.Unimplemented, noStorageQuotas)}
		}
		if access.HasCache(policy) && !read.KnowsEviction {
			return nil, refusal{status.Error(codes.FailedPrecondition, noEviction)}
		}
		if access.HasKeyspaceEvents(policy) && !read.KnowsKeyspaceEvents {
			return nil, refusal{status.Error(codes.FailedPrecondition, noKeyspaceEvents)}
		}
		if access.HasRedisCluster(policy) && !read.KnowsRedisCluster {
			return nil, refusal{status.Error(codes.FailedPrecondition, noRedisCluster)}
		}
		if access.HasEtcd(policy) && !read.KnowsEtcd {
			return nil, refusal{status.Error(codes.FailedPrecondition, noEtcd)}
		}
		req := &pdpb.SetAccessRequest{Policy: policy, Nonce: rand.Uint64(), KnowsStorageQuotas: true, KnowsNamespaces: true, Local: local}
		req.KnowsEviction = true
		resp, err := callAccess(ctx, c, "change users", pdpb.AccessClient.SetAccess, req)
		switch {
		case resp.GetConflict():
		case err == nil && limitsStorage && !resp.KnowsStorageQuotas:
			return nil, errors.New("the quota of storage was left out, because another driver has taken over: " + noStorageQuotas)
		default:
			return resp, err
		}
	}
	return nil, errors.New("other administrators keep changing users and roles: try again")
}

const noStorageQuotas = "the placement driver runs a release without quotas of storage: upgrade all drivers and routers"

func hasStorageQuota(p *pdpb.AccessPolicy) bool {
	limits := func(u *pdpb.User) bool { return u.GetQuota().GetStorageBytes() > 0 }
	return p.GetQuota().GetStorageBytes() > 0 || slices.ContainsFunc(p.GetUsers(), limits)
}

var noEviction = fmt.Sprintf("eviction needs feature level %d: upgrade all processes, then see miructl cluster level", level.Eviction)

var noKeyspaceEvents = fmt.Sprintf("a stored notify-keyspace-events needs feature level %d: upgrade all processes, then see miructl cluster level",
	level.Settings)

var noRedisCluster = fmt.Sprintf("the Redis mode cluster needs feature level %d: upgrade all processes, then see miructl cluster level", level.Repair)

var noEtcd = fmt.Sprintf("an etcd needs feature level %d: upgrade all processes, then see miructl cluster level", level.Etcd)

var noNamespaces = fmt.Sprintf("namespaces need feature level %d: upgrade all processes, then see miructl cluster level", level.Namespaces)

func namesNamespace(p *pdpb.AccessPolicy) bool {
	return len(p.GetNamespaces()) > 0 || slices.ContainsFunc(p.GetUsers(), func(u *pdpb.User) bool {
		return u.Namespace != "" || slices.ContainsFunc(u.Tokens, func(s *pdpb.Secret) bool { return s.Namespace != "" })
	})
}

// ListNamespaces returns the namespaces that the caller may see. The list is empty if the driver's release is too old
// for namespaces.
func (c *Client) ListNamespaces(ctx context.Context) (*pdpb.ListNamespacesResponse, error) {
	resp, err := callAccess(ctx, c, "list namespaces", pdpb.AccessClient.ListNamespaces, &pdpb.ListNamespacesRequest{})
	if status.Code(err) == codes.Unimplemented {
		return &pdpb.ListNamespacesResponse{Obstacle: noNamespaces}, nil
	}
	return resp, err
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
	if status.Code(err) == codes.Unimplemented {
		err = refusal{status.Error(codes.Unimplemented,
			"the placement driver runs a release without users, roles and quotas: upgrade all processes, then see miructl cluster level")}
	}
	return resp, err
}
