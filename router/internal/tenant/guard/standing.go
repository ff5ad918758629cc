package guard

import (
	"slices"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Standing is a caller's identity and its roles in the cluster as a whole. It is zero if the caller has no
// access.
type Standing struct {
	// User is empty if authentication is off.
	User string
	// Identified is true if the caller has logged in with a password, a token or a certificate. But it is always
	// false if User is the default user for anonymous clients.
	Identified            bool
	Monitors, Administers bool
}

// Standing returns the caller's identity and its roles in the cluster. It writes no audit line.
func (c *Caller) Standing() Standing {
	v := c.current()
	s := Standing{Monitors: v.allows((*access.User).Monitors), Administers: v.allows((*access.User).Administers)}
	if v.err != nil || !v.authenticated() {
		return s
	}
	anonymous, err := v.state.policy.Resolve(access.Identity{}, c.guard.now())
	s.User = v.login.User
	s.Identified = err != nil || anonymous.Name() != v.login.User
	return s
}

// AuthorizeMonitor refuses a caller that may not see the state of the cluster.
func (c *Caller) AuthorizeMonitor(action string) *kvpb.ErrorDetail {
	v := c.current()
	switch {
	case v.allows((*access.User).Monitors):
		return nil
	case v.err != nil:
		return c.refuseCaller(v, action, "")
	}
	d := kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "user %s may not view the cluster: it needs the role %s", v.login.User, access.RoleMonitor)
	return c.refuse(v, causeRights, action, "the cluster", d)
}

// ReadGrants lists the caller's read permissions in a database of its namespace, and those that name full keys. Each
// grant has a full key or a prefix of full keys. A caller that needs no permissions has none. Nothing is written to the
// audit log.
func (c *Caller) ReadGrants(db int) []*pdpb.Grant {
	v := c.current()
	if v.err != nil || v.user == nil {
		return nil
	}
	grants := v.user.KeyGrants(0)
	if 0 < db && db < v.user.Databases() {
		grants = append(grants, v.user.KeyGrants(db)...)
	}
	return slices.DeleteFunc(grants, func(g *pdpb.Grant) bool { return access.RightsOf(g)&access.Read == 0 })
}
