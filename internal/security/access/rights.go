package access

import (
	"bytes"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Right is a bit set of the permissions Read, Write and Admin.
type Right uint8

// These are the rights. A grant of Admin includes Read and Write.
const (
	Read Right = 1 << iota
	Write
	Admin
)

func (r Right) String() string {
	var names []string
	for i, name := range []string{"read", "write", "admin"} {
		if r&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}

// RightsOf returns the rights that a grant gives.
func RightsOf(g *pdpb.Grant) (r Right) {
	if g.Admin {
		return Read | Write | Admin
	}
	if g.Read {
		r |= Read
	}
	if g.Write {
		r |= Write
	}
	return r
}

// The built-in roles.
const (
	RoleAdmin     = "admin"
	RoleReadWrite = "readwrite"
	RoleReadOnly  = "readonly"
	RoleMonitor   = "monitor"
)

// BuiltinRoles returns the roles that every cluster has.
func BuiltinRoles() []*pdpb.AccessRole {
	return []*pdpb.AccessRole{
		{Name: RoleAdmin, Grants: []*pdpb.Grant{{Admin: true}, {Channel: true, Read: true, Write: true}}},
		{Name: RoleReadWrite, Grants: []*pdpb.Grant{{Read: true, Write: true}, {Channel: true, Read: true, Write: true}}},
		{Name: RoleReadOnly, Grants: []*pdpb.Grant{{Read: true}, {Channel: true, Read: true}}},
		{Name: RoleMonitor},
	}
}

// User holds the rights that a Policy gives to one user. Its permission checks do not allocate.
type User struct {
	record *pdpb.User
	grants [][]*pdpb.Grant // the user's own grants, and the grants of each of the user's roles

	namespace    *pdpb.Namespace // the namespace in which the grants apply; nil means the root namespace
	confined     bool            // confined says that the user has no rights outside its namespace, and none on the cluster.
	hasKeyspaces bool            // the cluster has reserved the key prefixes of databases and namespaces
}

// Name returns the user's name.
func (u *User) Name() string { return u.record.Name }

// Record returns the user's stored record, including the quota and the hashes of secrets. The caller must not change
// the record.
func (u *User) Record() *pdpb.User { return u.record }

// Grants returns the user's own grants and those of its roles.
func (u *User) Grants() []*pdpb.Grant { return slices.Concat(u.grants...) }

// Key reports whether the user has all the needed rights on a key. The key includes its namespace and database
// prefix.
func (u *User) Key(need Right, key []byte) bool { return u.onKeys(need, key, coversName) }

// Prefix reports whether the user has all the needed rights on every key with the given prefix.
func (u *User) Prefix(need Right, prefix []byte) bool { return u.onKeys(need, prefix, coversPrefix) }

// Channel reports whether the user may subscribe (Read) or publish (Write) to a channel.
func (u *User) Channel(need Right, channel []byte) bool {
	return u.onChannels(need, channel, coversName)
}

// ChannelPrefix reports whether the user has the needed rights on every channel with the given prefix.
func (u *User) ChannelPrefix(need Right, prefix []byte) bool {
	return u.onChannels(need, prefix, coversPrefix)
}

// Administers reports whether the user may change the cluster and its users.
func (u *User) Administers() bool { return u.onCluster(Admin) }

// Monitors reports whether the user may see the state of the cluster.
func (u *User) Monitors() bool {
	return u.onCluster(Read) || (!u.confined && slices.Contains(u.record.Roles, RoleMonitor))
}

func (u *User) onCluster(need Right) bool {
	return !u.confined && u.has(need, func(g *pdpb.Grant) bool { return !g.Channel && coversAll(g) })
}

func (u *User) has(need Right, covers func(*pdpb.Grant) bool) bool {
	for _, grants := range u.grants {
		for _, g := range grants {
			if covers(g) {
				if need &^= RightsOf(g); need == 0 {
					return true
				}
			}
		}
	}
	return false
}

func coversName(g *pdpb.Grant, name []byte) bool {
	return bytes.HasPrefix(name, g.Prefix) && (!g.Exact || len(name) == len(g.Prefix))
}

func coversPrefix(g *pdpb.Grant, prefix []byte) bool {
	return !g.Exact && bytes.HasPrefix(prefix, g.Prefix)
}
