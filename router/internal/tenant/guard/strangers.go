package guard

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/miruvor/miruvor/internal/security/access"
)

// A stranger is a client beyond loopback that has neither a certificate of the cluster's CA nor valid credentials. While
// authentication is off, a router serves strangers only with --insecure.
//
// The router cannot decide this when it starts: it does not know the users yet, and they can be turned on and off while it
// runs. So each caller is checked whenever the policy changes.

// ErrStranger refuses a stranger.
var ErrStranger = errors.New("authentication is off, so this router serves clients without credentials only on loopback: " +
	"add users (miructl auth enable), or start the router with --insecure if you trust everyone who can reach it")

// RefuseStrangers must precede the first caller.
func (g *Guard) RefuseStrangers() { g.protected = true }

// TrustsAddress reports whether a peer may go without any proof of its identity, wherever none is configured.
func (g *Guard) TrustsAddress(remote fmt.Stringer) bool {
	if !g.protected {
		return true
	}
	addr, err := netip.ParseAddrPort(remote.String())
	return err == nil && addr.Addr().IsLoopback()
}

// AdmitsAnonymous reports whether the policy, which must be known, gives a client without credentials any access.
func (g *Guard) AdmitsAnonymous() bool {
	p := g.Policy()
	_, err := p.Resolve(access.Identity{}, g.now())
	return err == nil || !p.Enabled()
}

// refuseStranger returns the view of a caller that an open cluster does not serve, or nil. The lock c.mu must be held.
func (c *Caller) refuseStranger(s *state) *view {
	if c.verified || c.guard.TrustsAddress(c.remote) {
		return nil
	}
	if c.credentials != nil {
		switch v := c.guard.identify(s, c.credentials, nil); {
		case v.err == nil:
			return nil
		case errors.Is(v.err, access.ErrBusy):
			return v
		}
	}
	return &view{state: s, err: ErrStranger}
}
