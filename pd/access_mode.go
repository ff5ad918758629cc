package pd

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// accessChange is a proposed change of the access policy.
type accessChange struct {
	from, to *pdpb.AccessPolicy
	by       principal
	// A standby cluster copies its users from its primary, and refuses other edits of users. "local" is false for
	// such a copied change, and true for an edit made directly in this cluster. The client sends the flag. Clients of
	// release 0.4 never set it, so a standby treats all their changes as copied.
	local bool
}

const changeThePrimary = ": change them there, or first run miructl standby promote; miructl cluster mode checks the mode"

// modeRules lists the changes of the access policy that are refused in each cluster mode. All other changes are
// allowed. For example, a read-only cluster can revoke a user. A standby can turn authentication on, because it does
// not copy that setting from its primary.
var modeRules = []struct {
	mode    string
	matches func(accessChange) bool
	refusal string
}{
	{
		pdpb.ModeReadOnly, accessChange.closesNamespace,
		"this cluster is read-only, so the keys of a namespace cannot be removed: first run miructl cluster mode read-write",
	},
	{
		pdpb.ModeStandby, accessChange.altersCopiedNamespacesOrQuota,
		"this cluster is a read-only standby, which copies namespaces and quotas from its primary" + changeThePrimary,
	},
	{
		pdpb.ModeStandby, accessChange.altersCopiedUsers,
		"this cluster is a read-only standby, which copies users and roles from its primary" + changeThePrimary,
	},
}

func (c accessChange) checkMode(mode string) error {
	for _, rule := range modeRules {
		if rule.mode == mode && rule.matches(c) {
			return meta.Refuse("%s", rule.refusal)
		}
	}
	return nil
}

func (c accessChange) closesNamespace() bool {
	return slices.ContainsFunc(c.to.Namespaces, func(n *pdpb.Namespace) bool {
		return n.Removing && !access.Find(c.from.Namespaces, n.Name).GetRemoving()
	})
}

func (c accessChange) altersCopiedNamespacesOrQuota() bool {
	return c.local && c.alters(func(p *pdpb.AccessPolicy) *pdpb.AccessPolicy {
		return &pdpb.AccessPolicy{Namespaces: p.Namespaces, Quota: p.Quota, KeyspaceEvents: p.KeyspaceEvents}
	})
}

// altersCopiedUsers reports whether a standby cluster must refuse the change. A standby copies its users and roles
// from its primary, so they must not be edited directly.
//
// There are two exceptions:
//   - A caller with the certificate of a cluster process may edit anything, so that a lost password can be reset.
//   - Administrators may change their own credentials, because the account that runs the standby is not copied.
func (c accessChange) altersCopiedUsers() bool {
	return c.local && !c.by.owner && c.alters(func(p *pdpb.AccessPolicy) *pdpb.AccessPolicy {
		part := proto.CloneOf(&pdpb.AccessPolicy{Users: p.Users, Roles: p.Roles})
		if own := access.Find(part.Users, c.by.identity.User); own != nil && c.by.user != nil && c.by.user.Administers() {
			own.Passwords, own.Certificates = nil, nil
			// On a standby cluster, administrators may change their own tokens, so ignore those when comparing the
			// old and new policy. Tokens for a namespace are the exception. Such a token blocks the removal of its
			// namespace, so the standby could not copy that removal from its primary.
			own.Tokens = slices.DeleteFunc(own.Tokens, func(s *pdpb.Secret) bool { return s.Namespace == "" })
		}
		return part
	})
}

func (c accessChange) alters(part func(*pdpb.AccessPolicy) *pdpb.AccessPolicy) bool {
	return len(access.Changes(part(c.from), part(c.to))) > 0
}
