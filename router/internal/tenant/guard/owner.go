package guard

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/security/access"
)

// Owner returns the caller's user name as of the last permission check, or "" if authentication is off. A
// budget.Shared uses this name to track how much of a resource each user holds. Owner does not block.
func (c *Caller) Owner() string {
	if v := c.view.Load(); v != nil && v.authenticated() {
		return v.login.User
	}
	return ""
}

// Sharer is like [Caller.Owner], for a resource that is only divided and never belongs to anyone. While authentication is
// off, the clients of each namespace count as one user. The result is "" only if the router has no other tenant.
func (c *Caller) Sharer() string {
	v := c.view.Load()
	switch {
	case v == nil || v.state == nil || v.state.policy == nil:
		return ""
	case v.authenticated():
		return v.login.User
	case len(v.state.policy.Record().GetNamespaces()) == 0:
		return ""
	}
	return cmp.Or(v.namespace.GetName(), access.DefaultUser)
}
