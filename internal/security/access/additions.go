package access

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// A router that lacks only additions can go on serving the clients that it knows (L18). These functions count the
// latest revisions that were additions.

// TrailingAdditions returns how many of the policy's latest revisions have only added something.
func TrailingAdditions(p *pdpb.AccessPolicy) uint64 {
	if len(p.Nonces) == 0 || p.Additions.GetNonce() != p.Nonces[0] {
		return 0
	}
	return min(p.Additions.GetCount(), p.Revision)
}

// CountAdditions sets next.Additions. "next" must be the revision that follows "current", with its nonce.
func CountAdditions(current, next *pdpb.AccessPolicy) {
	next.Additions = nil
	if len(next.Nonces) > 0 && onlyAdds(current, next) {
		next.Additions = &pdpb.Additions{Count: TrailingAdditions(current) + 1, Nonce: next.Nonces[0]}
	}
}

// onlyAdds takes the harmless additions out of "next", and compares the rest. So a field that is added to the policy
// later counts as a restriction until it is listed here.
func onlyAdds(current, next *pdpb.AccessPolicy) bool {
	rest := proto.CloneOf(next)
	rest.Revision, rest.Nonces, rest.Additions, rest.WatchKey = current.Revision, current.Nonces, current.Additions, current.WatchKey
	rest.Namespaces = slices.DeleteFunc(rest.Namespaces, func(n *pdpb.Namespace) bool {
		return Find(current.Namespaces, n.Name) == nil && n.Restoring == 0 && n.Spreading == nil && !n.Removing
	})
	rest.Roles = slices.DeleteFunc(rest.Roles, func(r *pdpb.AccessRole) bool {
		old := Find(current.Roles, r.Name)
		r.Grants = keepKnown(r.Grants, old.GetGrants())
		return old == nil
	})
	rest.Users = slices.DeleteFunc(rest.Users, func(u *pdpb.User) bool {
		old := Find(current.Users, u.Name)
		if old == nil {
			return !mayMoveClients(u)
		}
		u.Grants, u.Tokens = keepKnown(u.Grants, old.Grants), keepKnown(u.Tokens, old.Tokens)
		if u.Name != DefaultUser { // A router that lacks its password calls it wrong, so the client would try no other router.
			u.Passwords = keepKnown(u.Passwords, old.Passwords)
		}
		u.Roles = slices.DeleteFunc(u.Roles, func(role string) bool { return !slices.Contains(old.Roles, role) })
		return false
	})
	return proto.Equal(rest, current)
}

func keepKnown[T proto.Message](list, known []T) []T {
	return slices.DeleteFunc(list, func(m T) bool {
		return !slices.ContainsFunc(known, func(k T) bool { return proto.Equal(m, k) })
	})
}

// mayMoveClients reports whether a new user may take over clients that routers have so far served in the root: those
// without credentials, or with a certificate that was not issued for a tenant.
func mayMoveClients(u *pdpb.User) bool {
	switch {
	case u.Name == DefaultUser:
		return true
	case u.Namespace == "":
		return false
	case len(u.Certificates) > 0:
		return slices.ContainsFunc(u.Certificates, func(name string) bool { return !isTenantCertificateName(name) })
	}
	return len(u.Passwords)+len(u.Tokens) == 0 // It can only log in with a certificate that has its name.
}
