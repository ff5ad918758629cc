package guard

import (
	"context"
	"crypto/sha256"
	"errors"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
)

// logins caches the results of authentication while the access policy stays the same. It caches failures too.
// Otherwise a client that keeps reconnecting with an outdated password could fill the queue for password hashing,
// which all users share.
type logins struct {
	mu       sync.Mutex
	outcomes map[loginKey]func() (access.Identity, error)
}

type loginKey struct {
	user   string
	secret [sha256.Size]byte
	ticket bool
}

// authenticate checks credentials. Concurrent calls with the same credentials share one check.
//
// The caller must check the expiry, with Policy.Resolve. A cached verdict on it would outlast a wrong clock.
func (g *Guard) authenticate(s *state, c access.Credentials) (access.Identity, error) {
	if len(c.User) > maxNameBytes || len(c.Secret) > access.MaxPasswordBytes {
		return access.Identity{}, access.ErrBadCredentials
	}
	l, key := &s.logins, loginKey{c.User, sha256.Sum256([]byte(c.Secret)), c.Ticket}
	l.mu.Lock()
	outcome := l.outcomes[key]
	if outcome == nil {
		if l.outcomes == nil || len(l.outcomes) >= maxLogins {
			l.outcomes = map[loginKey]func() (access.Identity, error){}
		}
		outcome = sync.OnceValues(func() (access.Identity, error) {
			// The context needs no deadline, because Authenticate bounds its own wait.
			return g.authenticator.Authenticate(context.Background(), s.policy, c, time.Time{})
		})
		l.outcomes[key] = outcome
	}
	l.mu.Unlock()
	id, err := outcome()
	if errors.Is(err, access.ErrBusy) {
		l.mu.Lock()
		delete(l.outcomes, key)
		l.mu.Unlock()
	}
	return id, err
}

// PresentCredentials is like the header of [Caller.Present], for a protocol that sends credentials in a form of its own.
func (c *Caller) PresentCredentials(credentials access.Credentials) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.credentials = &credentials
	c.view.Store(nil)
}

// Ticket returns the [access.Policy.Ticket] for the caller's password or token. It returns "" if those are wrong, or if an
// open cluster ignores them.
func (c *Caller) Ticket() string {
	v := c.current()
	c.mu.Lock()
	credentials := c.credentials
	c.mu.Unlock()
	if credentials == nil || v.login.User == "" {
		return ""
	}
	id, err := c.guard.authenticate(v.state, *credentials)
	if err != nil {
		return ""
	}
	return v.state.policy.Ticket(id)
}

// Expiry returns when the caller's credentials expire, if they are valid now and do.
func (c *Caller) Expiry() (time.Time, bool) {
	v := c.current()
	return time.UnixMilli(v.untilMs), v.err == nil && v.untilMs != 0
}
