package access

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Authenticator checks credentials. It is safe for concurrent use, and need not be replaced when the access policy
// changes.
//
// Hashing a password is expensive, so correct passwords are cached. Hashing may use a quarter of the cores, or one
// core on a small machine.
type Authenticator struct {
	slots   chan struct{}
	waiting atomic.Int32
	hashes  atomic.Uint64
	pepper  string // a random secret that is mixed into the keys of the password cache

	mu       sync.RWMutex
	verified map[cacheKey]Identity
}

type cacheKey struct {
	user   string
	digest [sha256.Size]byte
}

// NewAuthenticator returns an Authenticator with an empty cache.
func NewAuthenticator() *Authenticator {
	return &Authenticator{
		slots:    make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/4)),
		pepper:   rand.Text(),
		verified: map[cacheKey]Identity{},
	}
}

// Authenticate checks credentials against a policy. It returns an Identity that p.Resolve accepts, or else
// ErrBadCredentials or ErrBusy.
func (a *Authenticator) Authenticate(ctx context.Context, p *Policy, c Credentials, now time.Time) (id Identity, err error) {
	if c.Secret == "" || len(c.Secret) > MaxPasswordBytes || len(p.users) == 0 {
		return Identity{}, ErrBadCredentials
	}
	if c.Ticket {
		id, err = p.redeem(c)
	} else {
		id, err = a.checkSecret(ctx, p, cmp.Or(c.User, DefaultUser), c.Secret)
	}
	if err == nil {
		_, err = p.Resolve(id, now)
	}
	if err != nil {
		return Identity{}, err
	}
	return id, nil
}

func (a *Authenticator) checkSecret(ctx context.Context, p *Policy, name, secret string) (Identity, error) {
	// Try the secret as a token first. A Redis client that has only a secret sends the user name DefaultUser. So with
	// that name, the token may belong to any user.
	id, ok := p.token(secret)
	if ok && (name == id.User || name == DefaultUser) {
		return id, nil
	}
	if !ok && name == DefaultUser && strings.HasPrefix(secret, tokenPrefix) && len(Find(p.record.Users, name).GetPasswords()) == 0 {
		// Refuse an unknown token at once if it cannot be a password either, because the default user has no
		// password. This saves the slow password check below.
		return Identity{}, ErrBadCredentials
	}
	return a.checkPassword(ctx, p, name, secret)
}

func (a *Authenticator) checkPassword(ctx context.Context, p *Policy, name, password string) (Identity, error) {
	key := cacheKey{name, sha256.Sum256([]byte(a.pepper + password))}
	if id, ok := a.cached(p, key); ok {
		return id, nil
	}
	if err := a.acquire(ctx); err != nil {
		return Identity{}, err
	}
	defer a.release()
	if id, ok := a.cached(p, key); ok { // an earlier caller may have cached the password meanwhile
		return id, nil
	}
	// For an unknown user, hash against a dummy secret, so that the refusal takes as long as for a wrong password.
	secrets := []*pdpb.Secret{{Salt: []byte(a.pepper), Iterations: Iterations}}
	if u := p.User(name); u != nil && len(u.record.Passwords) > 0 {
		secrets = u.record.Passwords
	}
	s := a.find(secrets, password)
	if s == nil {
		return Identity{}, ErrBadCredentials
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.verified) >= maxCached {
		clear(a.verified)
	}
	a.verified[key] = identityOf(name, ByPassword, s)
	return a.verified[key], nil
}

func (a *Authenticator) cached(p *Policy, key cacheKey) (Identity, bool) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	id, ok := a.verified[key]
	return id, ok && p.identities[id] != nil
}

// Hash hashes a new password. It waits its turn if too many passwords are being hashed at once.
func (a *Authenticator) Hash(ctx context.Context, password string) (*pdpb.Secret, error) {
	if err := a.acquire(ctx); err != nil {
		return nil, err
	}
	defer a.release()
	a.hashes.Add(1)
	return HashPassword(password, Iterations)
}

// Find checks a password against the given password hashes. It returns the hash that matches, or nil.
func (a *Authenticator) Find(ctx context.Context, secrets []*pdpb.Secret, password string) (*pdpb.Secret, error) {
	if err := a.acquire(ctx); err != nil {
		return nil, err
	}
	defer a.release()
	return a.find(secrets, password), nil
}

func (a *Authenticator) find(secrets []*pdpb.Secret, password string) *pdpb.Secret {
	for _, s := range secrets {
		a.hashes.Add(1)
		if matches(s, password) {
			return s
		}
	}
	return nil
}

// Hashes returns the number of password hashes computed so far.
func (a *Authenticator) Hashes() uint64 { return a.hashes.Load() }

func (a *Authenticator) acquire(ctx context.Context) error {
	defer a.waiting.Add(-1)
	if a.waiting.Add(1) > maxWaiting {
		return ErrBusy
	}
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	select {
	case a.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ErrBusy
	}
}

func (a *Authenticator) release() { <-a.slots }
