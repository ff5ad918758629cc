package access

import (
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A grant gives a user rights on a key or key prefix. It names keys as a Redis client sends them, without the prefix
// of their namespace and database (internal/keyspace). A grant therefore normally applies in each database of the
// user's namespace, and nowhere else. Permission checks receive full keys, which include that prefix.
//
// Only a user of the root namespace can reach other namespaces, through two kinds of grants:
//   - A grant on all keys.
//   - A grant that starts with a whole reserved prefix, such as "__ns:". A shorter prefix such as "_" is not enough.

// Namespace returns the namespace in which the user's grants apply. Nil means the root namespace.
func (u *User) Namespace() *pdpb.Namespace { return u.namespace }

// Confined reports whether the caller's user or token belongs to a namespace, even one that is being removed.
func (u *User) Confined() bool { return u.confined }

// WithEveryRole returns u's rights while authentication is off: all keys and channels of its namespace, and the
// cluster's state. u must have a namespace.
func (u *User) WithEveryRole() *User {
	admin := Find(BuiltinRoles(), RoleAdmin)
	return &User{record: u.record, grants: [][]*pdpb.Grant{admin.Grants}, namespace: u.namespace, hasKeyspaces: u.hasKeyspaces}
}

// ConfinedByToken reports whether the caller's token restricts it to one namespace, although the user itself has no
// such restriction. The same user would have more rights with other credentials.
func (u *User) ConfinedByToken() bool { return u.confined && u.record.Namespace == "" }

// In returns a copy of u whose permissions on keys and channels apply in the given namespace. The rights to view or
// administer the cluster are unchanged. u must be a user of the root namespace.
func (u *User) In(namespace *pdpb.Namespace) *User {
	moved := *u
	moved.namespace = namespace
	return &moved
}

// confinedTo returns a copy of u that has u's grants inside the given namespace, and no rights outside it. If the
// namespace is nil, the copy has no rights at all.
func (u *User) confinedTo(namespace *pdpb.Namespace) *User {
	moved := u.In(namespace)
	moved.confined = true
	if namespace == nil {
		moved.grants = nil
	}
	return moved
}

// Databases returns the number of Redis databases in which the user can have permissions. Databases other than 0 are
// stored under special key prefixes. Until the cluster has set those prefixes aside, the result is 1.
func (u *User) Databases() int {
	if u.hasKeyspaces {
		return keyspace.Databases
	}
	return 1
}

// KeyGrants returns the user's grants on the keys of one Redis database. The keys in the result include the database's
// prefix.
//
// A grant on all keys covers every database of the namespace at once. It is included only if db is 0, so a loop over
// all databases sees it just once.
func (u *User) KeyGrants(db int) (grants []*pdpb.Grant) {
	namespace := NamespaceOf(u.namespace)
	add := func(g *pdpb.Grant, prefix []byte) {
		grants = append(grants, &pdpb.Grant{Prefix: prefix, Exact: g.Exact, Read: g.Read, Write: g.Write, Admin: g.Admin})
	}
	for _, g := range u.Grants() {
		switch {
		case g.Channel, coversAll(g) && db > 0:
		case coversAll(g):
			add(g, namespace.Prefix())
		default:
			add(g, namespace.Database(db).Key(g.Prefix))
			if db == 0 && u.namespace != nil && u.reaches(g.Prefix) && u.spellsOut(g) {
				add(g, g.Prefix)
			}
		}
	}
	return grants
}

// onKeys reports whether the user has the needed rights on a key or key prefix. The argument "full" is that key or
// prefix as it is stored.
func (u *User) onKeys(need Right, full []byte, covers func(*pdpb.Grant, []byte) bool) bool {
	if u.namespace == nil && (!u.hasKeyspaces || !keyspace.Reserved(full)) {
		return u.has(need, func(g *pdpb.Grant) bool { return !g.Channel && covers(g, full) })
	}
	_, key, inDatabase := NamespaceOf(u.namespace).Split(full)
	return u.reaches(full) && u.has(need, func(g *pdpb.Grant) bool {
		return !g.Channel && (coversAll(g) || (inDatabase && covers(g, key)) || (u.spellsOut(g) && covers(g, full)))
	})
}

// onChannels reports whether the user has the needed rights on a pub/sub channel, or on a prefix of channel names.
// The given name must start with the namespace's prefix. It has no database number, because all databases of a
// namespace share their channels.
func (u *User) onChannels(need Right, full []byte, covers func(*pdpb.Grant, []byte) bool) bool {
	channel := full
	if u.namespace != nil {
		channel, _ = NamespaceOf(u.namespace).Cut(full)
	}
	return u.reaches(full) && u.has(need, func(g *pdpb.Grant) bool { return g.Channel && covers(g, channel) })
}

// reaches reports whether a key or channel begins with the prefix of the user's namespace. The result is always true
// for a user of the root namespace.
func (u *User) reaches(full []byte) bool {
	_, inside := NamespaceOf(u.namespace).Cut(full)
	return inside || u.namespace == nil
}

func (u *User) spellsOut(g *pdpb.Grant) bool { return !u.confined && keyspace.Reserved(g.Prefix) }

func coversAll(g *pdpb.Grant) bool { return len(g.Prefix) == 0 && !g.Exact }
