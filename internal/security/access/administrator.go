package access

import (
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// ResetAdministrator makes the user FirstAdministrator an enabled administrator whose only password is the given one.
// It creates the user if needed. An existing user keeps its other roles and its tokens.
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
