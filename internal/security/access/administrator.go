package access

import (
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// ResetAdministrator makes FirstAdministrator an enabled administrator with one password. It creates
// the user if needed, and keeps its other roles and its tokens.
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
