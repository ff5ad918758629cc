package backup

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Phase says how much of a delta a standby has applied. A promotion can be forced in any phase, so the policy must
// never let a layout serve that lacks its keys (G11).
type Phase int

const (
	// BeforeKeys keeps the layouts, and the marks of restores.
	BeforeKeys Phase = iota
	// Switched has the delta's layouts. Only the keys of the unused ones remain to be deleted.
	Switched
	// Final has the delta's policy.
	Final
)

// Policy returns what a standby with the policy "own" may copy of "saved" in this phase.
func (p Phase) Policy(own, saved *pdpb.AccessPolicy) *pdpb.AccessPolicy {
	saved = proto.CloneOf(saved)
	isSpreading := func(n *pdpb.Namespace) bool { return n.Spreading != nil }
	for _, n := range saved.Namespaces {
		old := access.Find(own.Namespaces, n.Name)
		if p == Final || old.GetId() != n.Id || n.Removing || n.Restoring != 0 {
			continue
		}
		// The stage lets health report a second copy. Two namespaces with a stage would block each other's jobs.
		if (isSpreading(old) || (!old.Spread && n.SpreadAtMs != 0)) && !slices.ContainsFunc(saved.Namespaces, isSpreading) {
			n.Spreading = &pdpb.Spreading{Stage: access.Cleaning}
		}
		if p == BeforeKeys {
			n.Spread, n.SpreadAtMs, n.Restoring = old.Spread, old.SpreadAtMs, old.Restoring
		}
		if n.Restoring != 0 {
			n.Spreading = nil
		}
	}
	return saved
}

// MirrorPolicy edits "into", the access policy of a standby, to match "saved", the policy in the primary's backup.
// Users and roles that the backup lacks are removed, so that revoked secrets stop working on the standby. The calling
// user and that user's roles stay unchanged.
//
// If hasUsers is false, MirrorPolicy copies only the namespaces and the setting for keyspace events.
//
// Removing a namespace takes several calls. While "complete" is false, the caller must store the policy and call
// MirrorPolicy again.
func MirrorPolicy(into, saved *pdpb.AccessPolicy, hasUsers bool, caller Caller) (changes []Change, complete bool) {
	complete = mirrorNamespaces(into, saved)
	into.KeyspaceEvents = saved.KeyspaceEvents
	if !hasUsers {
		return nil, complete
	}
	own := access.Find(into.Users, caller.User)
	into.Users = slices.DeleteFunc(into.Users, func(u *pdpb.User) bool { return u != own })
	into.Roles = slices.DeleteFunc(into.Roles, func(r *pdpb.AccessRole) bool { return !slices.Contains(own.GetRoles(), r.Name) })
	into.Quota = saved.Quota
	// Leave out the users whose namespace the standby is still removing. The backup has such users if the primary has
	// removed a namespace and then created a new one with the same name. The next call of MirrorPolicy adds them.
	usable := &pdpb.AccessPolicy{Namespaces: slices.DeleteFunc(slices.Clone(into.Namespaces), (*pdpb.Namespace).GetRemoving)}
	saved = proto.CloneOf(saved)
	saved.Users = slices.DeleteFunc(saved.Users, func(u *pdpb.User) bool { return !namespacesExist(u, usable) })
	changes, _ = MergeUsers(into, saved, Overwrite, caller) // MergeUsers never fails with Overwrite
	sortByName(into.Users)
	sortByName(into.Roles)
	return changes, complete
}

// mirrorNamespaces makes the standby's namespaces match those in the primary's backup. If the primary no longer has a
// namespace, one call marks it as being removed, and the next call drops it. The result is false if another call is
// needed.
func mirrorNamespaces(into, saved *pdpb.AccessPolicy) (complete bool) {
	complete = true
	next := proto.CloneOf(saved).Namespaces
	for _, n := range next {
		// No job runs here, but a promotion may leave a second copy of the keys (G11).
		if n.Spreading != nil {
			n.Spreading = &pdpb.Spreading{Stage: access.Cleaning}
		}
	}
	for _, old := range into.Namespaces {
		if n := access.Find(saved.Namespaces, old.Name); n != nil && n.Id == old.Id {
			continue
		}
		next = slices.DeleteFunc(next, func(n *pdpb.Namespace) bool { return n.Name == old.Name })
		if !old.Removing {
			old.Removing = true
			next = append(next, old)
		}
		complete = false
	}
	sortByName(next)
	into.Namespaces = next
	return complete
}

func sortByName[T interface{ GetName() string }](list []T) {
	slices.SortFunc(list, func(a, b T) int { return strings.Compare(a.GetName(), b.GetName()) })
}
