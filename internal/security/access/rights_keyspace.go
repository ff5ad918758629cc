package access

import (
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Permission checks receive full keys, with their namespace and database prefix. Grants name keys without that
// prefix, as a Redis client sends them (internal/keyspace). A grant therefore applies in each database of the user's
// namespace, and nowhere else.
//
// Two kinds of grants reach further, unless the user is confined to its namespace: a grant on all keys, and a grant
// that spells out a reserved prefix. A grant on a prefix such as "_", which is only the start of a reserved prefix,
// does not.

// Namespace returns the namespace in which the user's grants apply. Nil means the root namespace.
func (u *User) Namespace() *pdpb.Namespace { return u.namespace }

// ConfinedByToken reports whether only the token in use limits the user to a namespace. With other credentials the
// user has more rights.
func (u *User) ConfinedByToken() bool { return u.confined && u.record.Namespace == "" }

// In takes a user of the root namespace, and returns a copy whose grants apply in the given namespace instead. The
// copy keeps any rights to view or administer the cluster.
func (u *User) In(namespace *pdpb.Namespace) *User {
	moved := *u
	moved.namespace = namespace
	return &moved
}

// confinedTo returns a copy of the user whose grants apply in the given namespace, and that has no rights outside it.
// If the namespace is nil, the copy has no rights at all.
func (u *User) confinedTo(namespace *pdpb.Namespace) *User {
	moved := u.In(namespace)
	moved.confined = true
	if namespace == nil {
		moved.grants = nil
	}
	return moved
}

// Databases returns in how many databases the grants apply.
func (u *User) Databases() int {
	if u.hasKeyspaces {
		return keyspace.Databases
	}
	return 1
}

// KeyGrants returns the user's grants on the keys of a database, with the database's prefix added to their keys.
// Grants that cover more than one database are returned only for database 0.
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

// onKeys reports whether the user has the needed rights on a full key, or on a prefix of full keys.
func (u *User) onKeys(need Right, full []byte, covers func(*pdpb.Grant, []byte) bool) bool {
	if u.namespace == nil && (!u.hasKeyspaces || !keyspace.Reserved(full)) {
		return u.has(need, func(g *pdpb.Grant) bool { return !g.Channel && covers(g, full) })
	}
	_, key, inDatabase := NamespaceOf(u.namespace).Split(full)
	return u.reaches(full) && u.has(need, func(g *pdpb.Grant) bool {
		return !g.Channel && (coversAll(g) || inDatabase && covers(g, key) || u.spellsOut(g) && covers(g, full))
	})
}

// onChannels reports whether the user has the needed rights on a channel, or on a prefix of channels. All databases
// of a namespace share their channels.
func (u *User) onChannels(need Right, full []byte, covers func(*pdpb.Grant, []byte) bool) bool {
	channel := full
	if u.namespace != nil {
		channel, _ = NamespaceOf(u.namespace).Cut(full)
	}
	return u.reaches(full) && u.has(need, func(g *pdpb.Grant) bool { return g.Channel && covers(g, channel) })
}

// reaches reports whether a full key or channel is within the user's namespace. The result is always true for a user
// of the root namespace.
func (u *User) reaches(full []byte) bool {
	_, inside := NamespaceOf(u.namespace).Cut(full)
	return inside || u.namespace == nil
}

func (u *User) spellsOut(g *pdpb.Grant) bool { return !u.confined && keyspace.Reserved(g.Prefix) }

func coversAll(g *pdpb.Grant) bool { return len(g.Prefix) == 0 && !g.Exact }
