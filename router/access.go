package router

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/security/access"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// AccessPlacement is a client of the placement driver that also provides the access policy: the users and their
// permissions. If a router's Placement does not implement this interface, the router requires no authentication.
type AccessPlacement interface {
	Placement
	// WatchRoutesAndAccess passes each route update to "apply", and each update of the access policy to "enforce". It
	// delivers the policy before the first routes. It calls "enforce" with nil to confirm that the previous policy is
	// still current.
	WatchRoutesAndAccess(ctx context.Context, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error
	// EditAccess changes the policy atomically and returns its new revision.
	EditAccess(ctx context.Context, edit func(*pdpb.AccessPolicy) error) (uint64, error)
}

var _ AccessPlacement = (*pd.Client)(nil)

// openGuard opens the audit log and creates the guard, which enforces the access policy.
func (r *Router) openGuard(registry *prometheus.Registry) error {
	audit, err := access.OpenAudit(r.config.AuditLog, r.config.Log)
	if err != nil {
		return err
	}
	r.guard = guard.New(audit, time.Now)
	r.guard.Register(registry)
	if _, ok := r.placement.(AccessPlacement); !ok {
		r.guard.Enforce(&pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED})
	}
	return nil
}

// routeSource returns the source from which the router gets route updates. If r.placement also provides the access
// policy, the source passes each update of that policy to Router.onPolicy.
func (r *Router) routeSource() routes.Source {
	if p, ok := r.placement.(AccessPlacement); ok {
		return policySource{p, r}
	}
	return r.placement
}

type policySource struct {
	AccessPlacement
	router *Router
}

// WatchRoutes passes each route update to the callback, and each update of the access policy to the router. If the
// driver refuses the router, the router's last routes and users must not serve any longer.
func (s policySource) WatchRoutes(ctx context.Context, apply func(*pdpb.RouteUpdate)) error {
	err := s.router.floor.watch(ctx, s.AccessPlacement, apply, s.router.onPolicy)
	if pd.Refused(err) {
		s.router.guard.Suspend(fmt.Errorf("the placement driver has refused this router: %w", err))
	}
	return err
}

// newNoticeHandler returns the handler of the messages that a store sends by itself on one stream.
func (r *Router) newNoticeHandler() func(*kvpb.Response) {
	witness := r.guard.NewWitness()
	return func(notice *kvpb.Response) {
		if policy := notice.GetPolicyNotice(); policy != nil {
			witness.Notice(policy.Revision, policy.Additions)
			return
		}
		r.dispatcher.Adopt(notice)
	}
}

// onPolicy puts an access policy into effect, and logs when authentication is turned on or off.
func (r *Router) onPolicy(record *pdpb.AccessPolicy) {
	old, silence := r.guard.Policy(), r.guard.Age()
	r.markMoved(record)
	r.guard.Enforce(record)
	if r.redis != nil && record != nil {
		r.redis.protocol.NoticePolicy(old, silence)
	}
	switch {
	case record == nil || (old != nil && old.Enabled() == record.Enabled):
	case record.Enabled:
		r.config.Log.Info("clients must authenticate", "users", len(record.Users))
	case !r.config.Insecure:
		r.config.Log.Warn("authentication is off: clients on loopback may read and write all keys, and others need credentials; " +
			"see miructl user --help, or serve everyone with --insecure")
	}
}

// editAccess changes the access policy on behalf of a user, and waits until this router enforces the change.
func (r *Router) editAccess(ctx context.Context, user, remote string, edit func(*pdpb.AccessPolicy) error) error {
	p, ok := r.placement.(AccessPlacement)
	if !ok {
		return errors.New("the placement driver keeps no users")
	}
	ctx, cancel := context.WithTimeout(ctx, r.config.DefaultTimeout)
	defer cancel()
	if login, _ := guard.From(ctx).LoggedIn(); login.User == user {
		ctx = pd.WithTokenName(ctx, login.TokenName)
	}
	revision, err := p.EditAccess(pd.OnBehalfOf(ctx, user, remote), edit)
	if err == nil {
		r.guard.Await(ctx, revision)
	}
	return err
}
