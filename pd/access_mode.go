package pd

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

type accessChange struct {
	from, to *pdpb.AccessPolicy
	by       principal
	// local is true for an edit made directly in this cluster, and false for an edit that a standby cluster copies
	// from its primary. A standby refuses most local edits of users. The value comes from the client.
	local bool
}

const changeThePrimary = ": change them there, or first run miructl standby promote; miructl cluster mode checks the mode"

// modeRules lists the changes of the access policy that a read-only cluster or a standby cluster refuses. All other
// changes are allowed. For example, a read-only cluster can revoke a user, and a standby can turn authentication on.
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
		pdpb.ModeReadOnly, accessChange.beginsSpreading,
		"this cluster is read-only, so the keys of a namespace cannot be copied: first run miructl cluster mode read-write",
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
		old := access.Find(c.from.Namespaces, n.Name)
		return (n.Removing && !old.GetRemoving()) || access.BeginsRestore(n, old)
	})
}

func (c accessChange) altersCopiedNamespacesOrQuota() bool {
	return c.local && c.alters(func(p *pdpb.AccessPolicy) *pdpb.AccessPolicy {
		return &pdpb.AccessPolicy{Namespaces: p.Namespaces, Quota: p.Quota, KeyspaceEvents: p.KeyspaceEvents}
	})
}

// altersCopiedUsers reports whether the change edits users or roles that a standby cluster copies from its primary. A
// standby refuses such a change.
//
// Two kinds of change do not count:
//   - Any edit by a caller with the certificate of a store, router or driver. This allows resetting a lost password.
//   - An administrator's edit of their own credentials. The user who runs the copying is not copied from the primary,
//     so that user's credentials can be changed only here.
func (c accessChange) altersCopiedUsers() bool {
	return c.local && !c.by.owner && c.alters(func(p *pdpb.AccessPolicy) *pdpb.AccessPolicy {
		part := proto.CloneOf(&pdpb.AccessPolicy{Users: p.Users, Roles: p.Roles})
		if own := access.Find(part.Users, c.by.identity.User); own != nil && c.by.user != nil && c.by.user.Administers() {
			own.Passwords, own.Certificates = nil, nil
			// Leave the administrator's own tokens out of the comparison, so that a standby cluster allows changes to
			// them. But keep comparing the tokens that are limited to a namespace. A new token of that kind would
			// keep the standby from removing the namespace when its primary does.
			own.Tokens = slices.DeleteFunc(own.Tokens, func(s *pdpb.Secret) bool { return s.Namespace == "" })
		}
		return part
	})
}

func (c accessChange) alters(part func(*pdpb.AccessPolicy) *pdpb.AccessPolicy) bool {
	return len(access.Changes(part(c.from), part(c.to))) > 0
}
