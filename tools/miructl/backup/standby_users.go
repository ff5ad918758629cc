package backup

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// MirrorPolicy changes a standby's access policy, into, towards the saved policy of its primary. Unlike MergeUsers it
// also removes users and roles, because revoked secrets would otherwise work on the standby. The caller's own user and
// roles stay as they are. Without hasUsers, it copies only the namespaces and the keyspace events of the root.
//
// A cluster drops a namespace only after it was marked as being removed, which takes two changes of the policy. If
// complete is false, the caller must store the result and call MirrorPolicy again.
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
	// The users of a namespace that is created again wait for the second step.
	usable := &pdpb.AccessPolicy{Namespaces: slices.DeleteFunc(slices.Clone(into.Namespaces), (*pdpb.Namespace).GetRemoving)}
	saved = proto.CloneOf(saved)
	saved.Users = slices.DeleteFunc(saved.Users, func(u *pdpb.User) bool { return !namespacesExist(u, usable) })
	changes, _ = MergeUsers(into, saved, Overwrite, caller) // only Fail has conflicts
	sortByName(into.Users)
	sortByName(into.Roles)
	return changes, complete
}

// mirrorNamespaces replaces the namespaces of into by the saved ones. It first marks a namespace that the primary no
// longer has as being removed, and drops it in the next call. It reports whether no further call is needed.
func mirrorNamespaces(into, saved *pdpb.AccessPolicy) (complete bool) {
	complete = true
	next := slices.Clone(saved.Namespaces)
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
