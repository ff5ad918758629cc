package resp

import (
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// namespace adds and removes the namespace's prefix on the names of keys and channels. A client sees the names
// without the prefix. Permission checks, Pub/Sub and CLIENT TRACKING use full names, which include the prefix.
type namespace struct {
	guard.Namespace
	guard *guard.Guard
	// settled is set by the first command after a login. From then on, only another login may change the connection's
	// namespace.
	settled bool
}

// owns reports whether a key or channel belongs to the namespace. The name must include its namespace prefix, if it
// has one.
func (n namespace) owns(full []byte) bool {
	_, ok := n.Cut(full)
	return ok || (n.IsRoot() && !n.guard.HasKeyspaces())
}

// reservesName reports whether a key or channel name is forbidden because it begins with another namespace's prefix.
// That can happen only in the root namespace, whose names get no prefix of their own.
func (n namespace) reservesName(name []byte) bool { return n.IsRoot() && !n.owns(name) }

// nameOf returns a stored key without the prefix of its namespace and database.
func (n namespace) nameOf(full []byte) []byte {
	if !keyspace.Reserved(full) || !n.guard.HasKeyspaces() {
		return full
	}
	_, name, _ := keyspace.Parse(full)
	return name
}

// fullChannel adds the namespace's prefix to a channel or a pattern. All databases of a namespace share their
// channels.
func (n namespace) fullChannel(name []byte) []byte {
	if n.IsRoot() {
		return name
	}
	return slices.Concat(n.Prefix(), name)
}

func (n namespace) fullChannels(names [][]byte) [][]byte {
	full := make([][]byte, len(names))
	for i, name := range names {
		full[i] = n.fullChannel(name)
	}
	return full
}

func (n namespace) channelName(full []byte) []byte {
	name, _ := n.Cut(full)
	return name
}

// fullPrefixes converts the PREFIX arguments of CLIENT TRACKING to the form that tracking.Table expects. It puts the
// key prefix of the namespace's database 0 in front of each.
func (n namespace) fullPrefixes(prefixes []string) (full []string) {
	for _, prefix := range prefixes {
		full = append(full, string(n.Database(0).Key([]byte(prefix))))
	}
	return full
}
