package guard

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// openView determines a client's namespace, rights and quotas in an open cluster. The lock c.mu must be held.
//
// An open cluster enforces no roles or grants. But the credentials of a namespace still confine their client to it,
// so that the keys of different applications do not mix. That guards against mistakes only, because a client without
// credentials reaches every key.
func (c *Caller) openView(s *state) *view {
	if c.failedLogin != nil && s.policy.MayBelongToNamespace(*c.failedLogin) {
		c.credentials, c.unchecked, c.failedLogin = c.failedLogin, false, nil
	}
	if c.guard.mayLack(s, c.failedLogin) {
		return &view{state: s, err: ErrBehind}
	}
	mustBeValid := c.reliesOnCredentials(s.policy)
	if len(s.policy.Record().Namespaces) == 0 && !mustBeValid && !c.guard.mayLack(s, c.credentials) {
		return s.open
	}
	v := c.guard.identify(s, c.credentials, c.certificate)
	switch {
	case errors.Is(v.err, access.ErrBusy), errors.Is(v.err, ErrBehind):
	case v.err != nil && mustBeValid:
		v.err = explainOpenRefusal(s.policy, v.err)
	case v.err != nil, !v.user.Confined():
		return s.open
	case c.credentials == nil && s.policy.Certificate(c.certificate).User == "": // the anonymous user has a namespace
		return s.open.in(v.namespace)
	case v.namespace == nil:
		v.err = errBeingRemoved()
	default:
		v.user = v.user.WithEveryRole()
	}
	return v
}

func errBeingRemoved() error {
	return kvpb.Errorf(kvpb.Reason_REASON_PERMISSION_DENIED, "the namespace of these credentials is being removed: see miructl namespace ls")
}

// reliesOnCredentials reports whether the client may expect its credentials to choose a namespace. An open cluster
// ignores the wrong credentials of all other clients. The lock c.mu must be held.
func (c *Caller) reliesOnCredentials(p *access.Policy) bool {
	switch {
	case c.selection != nil && c.selection.Namespace != "":
		return false
	case c.credentials != nil:
		return c.selection != nil || p.MayBelongToNamespace(*c.credentials)
	}
	return p.MayBelongToNamespace(access.Credentials{User: p.Certificate(c.certificate).User})
}

func explainOpenRefusal(p *access.Policy, err error) error {
	remedy := "correct them"
	if p.Record().UsersWithheld {
		remedy = "give this router a node certificate, so that it can check them"
	}
	return fmt.Errorf("%w; credentials choose the namespace, also while authentication is off: %s, name the namespace, or send none for the root", err, remedy)
}

// keepFailedLogin makes an open cluster refuse a client that has failed to log in to a namespace, until it logs in.
// Clients such as redis-cli go on after a failed login, and would use the keys of the root. The router may learn of
// that namespace only later, so openView judges the credentials under each policy.
func (c *Caller) keepFailedLogin(s *state, credentials access.Credentials) {
	if s.policy == nil || s.policy.Enabled() || c.current().user != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failedLogin = &credentials
	c.refresh()
}

// authenticated reports whether the caller has the rights of its own user. It is false in an open cluster.
func (v *view) authenticated() bool { return v.user != nil && v.state.policy.Enabled() }

// onlyConfined reports whether the caller has the credentials of a namespace in an open cluster.
func (v *view) onlyConfined() bool { return v.user != nil && !v.state.policy.Enabled() }

func (k check) refuseOutside(target, shown string) *kvpb.ErrorDetail {
	d := kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED,
		"these credentials belong to namespace %s, and have no permissions for %s, also while authentication is off: use others, or none", k.namespace.Name, shown)
	return k.caller.refuse(k.view, causeRights, k.action, target, d)
}
