package access

import (
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// ResetAdministrator makes it possible to log in as "admin" (FirstAdministrator) with the given password. It creates
// or enables that user, gives it the admin role, and lifts any restriction to a namespace. The user loses its old
// passwords, but keeps its tokens and other roles.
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
