package guard

import (
	"context"
	"errors"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// A router that cannot get the current routes and users is suspended: it is not ready, and refuses all clients with
// NOT_READY, so that they move to another router. The next message of a placement driver ends that (L18).
//
// The silence of the drivers is no reason, unless the administrator has set a limit with --max-access-age. They may be
// down for all routers, and no user can be revoked meanwhile.

var (
	errOutdated = errors.New("no placement driver has confirmed this router's users within --max-access-age: " +
		"use another router, and see miructl cluster health")
	errBehind = errors.New("this router has missed a change of users, quotas or namespaces, because it does not reach the placement driver that " +
		"the stores follow: use another router, and see miructl cluster health")
	// ErrUsersWithheld says why a router that the placement driver does not trust accepts no credentials.
	ErrUsersWithheld = errors.New("this router cannot check credentials, because the placement driver does not trust it with the users: " +
		"give it a node certificate, or start the placement drivers with --insecure")
)

// lag measures for how long stores have been announcing a newer access policy than the router's. Guard.replacing
// guards it.
type lag struct {
	witnessed  time.Duration
	lastNotice time.Time
}

// Suspension returns why the router refuses all clients, or nil.
func (g *Guard) Suspension() error { return g.state.Load().suspension }

// Suspend makes the router refuse all clients with the given error, until the next call of Enforce.
func (g *Guard) Suspend(cause error) {
	g.replacing.Lock()
	defer g.replacing.Unlock()
	g.suspend(cause)
}

// NoticeRevision takes the revision of the access policy that a store has just heard from the placement driver. It
// suspends the router once such notices have shown for maxLag that it is behind.
//
// Only time with notices counts. A driver that fails after telling the stores of a change, but before telling the
// routers, therefore suspends none of them.
func (g *Guard) NoticeRevision(revision uint64) {
	if !g.isBehind(revision) {
		return
	}
	g.replacing.Lock()
	defer g.replacing.Unlock()
	now := g.now()
	if !g.lag.lastNotice.IsZero() {
		g.lag.witnessed += min(now.Sub(g.lag.lastNotice), maxNoticeGap)
	}
	g.lag.lastNotice = now
	if g.lag.witnessed >= maxLag && g.Suspension() == nil {
		g.suspend(errBehind)
	}
}

func (g *Guard) isBehind(revision uint64) bool {
	p := g.Policy()
	return p != nil && p.Record().Revision < revision
}

// LimitAge suspends the router once its access policy is too old. The policy's age is the time since a placement
// driver last confirmed it. The limit applies only if authentication is on.
//
// LimitAge runs until ctx ends. It checks the age once a second, which spares each request a read of the clock.
func (g *Guard) LimitAge(ctx context.Context, limit time.Duration) {
	for tick := time.Tick(time.Second); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		g.replacing.Lock()
		if g.Enabled() && g.Suspension() == nil && g.Age() > limit {
			g.suspend(errOutdated)
		}
		g.replacing.Unlock()
	}
}

// suspend needs the lock g.replacing.
func (g *Guard) suspend(cause error) {
	current := g.state.Load()
	if current.suspension != nil && current.suspension.Error() == cause.Error() {
		return
	}
	g.state.Store(&state{
		policy: current.policy, accounts: current.accounts, occupancies: current.occupancies, suspension: cause, replaced: make(chan struct{}),
		// The new state refuses all clients, but must keep measuring the usage of the quotas. The next access policy
		// will reuse the same quota objects. For a namespace that evicts keys, measuring could not be restarted then.
		counted: current.counted,
	})
	close(current.replaced)
}

// suspensionBy returns the error with which a policy itself suspends the router, or nil.
func suspensionBy(record *pdpb.AccessPolicy) error {
	if record.Enabled && record.UsersWithheld {
		return ErrUsersWithheld
	}
	return nil
}
