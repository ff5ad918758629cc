package access

import (
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// ResetAdministrator restores access to the user "admin" (FirstAdministrator), and creates that user if needed. It
// enables the user, gives it the admin role, and replaces its passwords with the given one. An existing user keeps
// its other roles and its tokens.
func ResetAdministrator(p *pdpb.AccessPolicy, password *pdpb.Secret) {
	u := Find(p.Users, FirstAdministrator)
	if u == nil {
		u = &pdpb.User{Name: FirstAdministrator}
		p.Users = append(p.Users, u)
	}
	if !slices.Contains(u.Roles, RoleAdmin) {
		u.Roles = append(u.Roles, RoleAdmin)
	}
	u.Namespace = ""
	u.Disabled, u.Passwords = false, []*pdpb.Secret{password}
}
