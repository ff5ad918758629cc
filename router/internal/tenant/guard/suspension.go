package guard

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A router that cannot get the current routes and users is suspended: it is not ready, and refuses all clients with
// NOT_READY, so that they move to another router. The next message of a placement driver ends that, unless the
// router still lacks a revision for which it was suspended (L18).
//
// Mere additions, such as a new tenant, are no reason. A router that lacks them refuses only the credentials and
// namespaces that it does not know, and also with NOT_READY.
//
// Neither is the silence of the drivers, unless the administrator has set a limit with --max-access-age. They may be
// down for all routers, and no user can be revoked meanwhile.

var (
	errOutdated = errors.New("no placement driver has confirmed this router's users within --max-access-age: " +
		"use another router, and see miructl cluster health")
	// ErrBehind says that the stores know of a later policy than this router does.
	ErrBehind = errors.New("this router has missed a change of users, quotas or namespaces, because it does not reach the placement driver that " +
		"the stores follow: use another router, and see miructl cluster health")
	// ErrUsersWithheld says why a router that the placement driver does not trust accepts no credentials.
	ErrUsersWithheld = errors.New("this router cannot check credentials, because the placement driver does not trust it with the users: " +
		"give it a node certificate, or start the placement drivers with --insecure")
)

// Suspension returns why the router refuses all clients, or nil.
func (g *Guard) Suspension() error { return g.state.Load().suspension }

// Suspend makes the router refuse all clients with the given error, until the next call of Enforce.
func (g *Guard) Suspend(cause error) {
	g.replacing.Lock()
	defer g.replacing.Unlock()
	g.suspend(cause)
}

// Witness counts the notices that arrive on one stream from a store. Each stands for a second in which a placement
// driver has answered the store, so a driver that fails after telling the stores of a change suspends no router.
//
// The router's clock plays no part. A store soon stops repeating a notice, and a router that was paused reads them all
// at once.
type Witness struct {
	guard *Guard
	// These count the notices since the first of the oldest and of the latest revision that the router lacks.
	// Guard.replacing guards them.
	oldest, latest lag
}

type lag struct {
	revision uint64
	notices  int
}

// NewWitness returns the witness for a new stream.
func (g *Guard) NewWitness() *Witness { return &Witness{guard: g} }

// Notice takes the revision of the access policy that the store has just heard from the placement driver. The latest
// "additions" revisions have only added something. Notice suspends the router once it has lacked any other revision for
// maxNotices notices.
func (w *Witness) Notice(announced, additions uint64) {
	g, revision := w.guard, announced-min(additions, announced)
	g.replacing.Lock()
	defer g.replacing.Unlock()
	g.announce(announced)
	g.missed = min(g.missed, revision) // the revision falls if the whole cluster returns to older copies
	if revision != w.latest.revision {
		w.latest = lag{revision: revision}
	}
	if !lacks(g.Policy(), w.oldest.revision) || revision < w.oldest.revision {
		w.oldest = w.latest
	}
	w.oldest.notices++
	w.latest.notices++
	if w.oldest.notices >= maxNotices && lacks(g.Policy(), w.oldest.revision) {
		g.missed = max(g.missed, w.oldest.revision)
		if g.Suspension() == nil {
			g.suspend(ErrBehind)
		}
	}
}

// announce records the revision that a store knows. An open cluster serves unknown credentials in the root unless the
// router is behind, so its callers are checked again when that changes. It needs the lock g.replacing.
func (g *Guard) announce(revision uint64) {
	s := g.state.Load()
	wasBehind := g.isBehind(s)
	g.announced.Store(revision)
	if g.isBehind(s) != wasBehind && s.suspension == nil && !s.policy.Enabled() {
		g.install(s.policy.Record())
	}
}

func lacks(p *access.Policy, revision uint64) bool { return p != nil && p.Record().Revision < revision }

// mayLack reports whether credentials that s does not know could be among the additions that the router has missed. The
// default user is never such an addition.
func (g *Guard) mayLack(s *state, c *access.Credentials) bool {
	return c != nil && g.isBehind(s) && (access.IsToken(c.Secret) || cmp.Or(c.User, access.DefaultUser) != access.DefaultUser)
}

// mayLackOwner is like mayLack for a certificate, which may be nil. Any new user owns the certificates with its name.
func (g *Guard) mayLackOwner(s *state, cert *x509.Certificate) bool {
	return cert != nil && g.isBehind(s) && s.policy.Certificate(cert).User == ""
}

func (g *Guard) isBehind(s *state) bool { return lacks(s.policy, g.announced.Load()) }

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

// suspensionUnder returns the error with which the router is suspended while it enforces a policy, or nil. It needs the
// lock g.replacing.
func (g *Guard) suspensionUnder(record *pdpb.AccessPolicy) error {
	if record.Enabled && record.UsersWithheld {
		return ErrUsersWithheld
	}
	if record.Revision < g.missed {
		return ErrBehind
	}
	return nil
}
