package keyspace

import (
	"bytes"
	"fmt"
	"slices"
)

// MaxNameBytes is the length of the longest name of a namespace.
const MaxNameBytes = 64

// Namespace holds the properties of a namespace that determine its key prefixes. The zero value is the root
// namespace.
type Namespace struct {
	Name string
	// Spread is true if each key is placed by its own hash or hash tag, so that the namespace spans the shards. If it
	// is false, all keys have the same hash, and lie in one shard.
	Spread bool
}

// CheckName returns an error if name is not a valid namespace name.
func CheckName(name string) error {
	if validName([]byte(name)) {
		return nil
	}
	return fmt.Errorf("%.80q is not a valid name of a namespace: use 1 to %d letters, digits and characters of _.-, and begin with a letter or digit",
		name, MaxNameBytes)
}

func validName(name []byte) bool {
	for i, c := range name {
		alphanumeric := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9')
		if !alphanumeric && (i == 0 || (c != '_' && c != '.' && c != '-')) {
			return false
		}
	}
	return len(name) > 0 && len(name) <= MaxNameBytes
}

// NamespaceOf parses the namespace prefix of a stored key or pub/sub channel. It returns the namespace and the bytes
// after the prefix. It fails if the prefix is malformed.
func NamespaceOf(full []byte) (n Namespace, rest []byte, ok bool) {
	prefix, rest, ok := CutNamespace(full)
	if len(prefix) > 0 {
		n.Spread = hasPrefix(prefix, spreadStart)
		start, end := n.marks()
		n.Name = string(prefix[len(start) : len(prefix)-len(end)])
	}
	return n, rest, ok
}

// CutNamespace splits a stored key or pub/sub channel into its namespace prefix and the rest. It fails if the prefix
// is malformed. Unlike NamespaceOf, it does not allocate.
func CutNamespace(full []byte) (prefix, rest []byte, ok bool) {
	if !InNamespace(full) {
		return nil, full, true
	}
	start, end := Namespace{Spread: hasPrefix(full, spreadStart)}.marks()
	name, rest, found := bytes.Cut(full[len(start):], []byte(end))
	if !found || !validName(name) {
		return nil, nil, false
	}
	return full[:len(full)-len(rest)], rest, true
}

// IsRoot reports whether n is the root namespace, which connections use by default.
func (n Namespace) IsRoot() bool { return n.Name == "" }

// OneShard reports whether all keys of the namespace lie in one shard. The prefix of such a namespace is a hash tag,
// so all its keys have the same hash value.
func (n Namespace) OneShard() bool { return !n.IsRoot() && !n.Spread }

// OtherLayout returns the namespace with the same name and the opposite value of Spread.
func (n Namespace) OtherLayout() Namespace { return Namespace{Name: n.Name, Spread: !n.Spread} }

// InOtherLayout returns the name that a key of a namespace has in the other layout. It also converts the bounds of
// a range within one database. Any other key stays as it is.
func InOtherLayout(full []byte) []byte {
	n, rest, ok := NamespaceOf(full)
	if !ok {
		return full
	}
	return slices.Concat(n.OtherLayout().Prefix(), rest)
}

// Database returns the namespace's database with the given number.
func (n Namespace) Database(db int) Keyspace { return Keyspace{Namespace: n, DB: db} }

// Prefix returns the bytes that precede each key and each pub/sub channel of the namespace. The root namespace has no
// prefix.
func (n Namespace) Prefix() []byte {
	if n.IsRoot() {
		return nil
	}
	start, end := n.marks()
	return slices.Concat([]byte(start), []byte(n.Name), []byte(end))
}

// Ranges returns the key ranges of the namespace, in key order. Normally there is one range: the keys with the
// namespace's prefix.
//
// The root namespace has no prefix. Its ranges are the gaps around the prefixes that are reserved for other
// namespaces.
func (n Namespace) Ranges() []Range {
	if n.IsRoot() {
		return without(spreadStart, oneShardStart)
	}
	return []Range{WithPrefix(n.Prefix())}
}

// Cut removes the namespace's prefix from a stored key or pub/sub channel. It fails if the key or channel belongs to
// another namespace. It does not allocate.
func (n Namespace) Cut(full []byte) (rest []byte, ok bool) {
	if n.IsRoot() {
		return full, !InNamespace(full)
	}
	start, end := n.marks()
	return cutPrefixes(full, start, n.Name, end)
}

// Split parses a stored key into its database number and the key that a Redis client sees. It fails unless the key
// belongs to a database of this namespace. It does not allocate.
func (n Namespace) Split(full []byte) (db int, key []byte, ok bool) {
	rest, ok := n.Cut(full)
	switch {
	case !ok:
		return 0, nil, false
	case !n.IsRoot():
		return CutDatabase(rest)
	case !hasPrefix(full, databaseStart):
		return 0, full, true
	}
	db, key, ok = cutNumber(full[len(databaseStart):], databaseEnd)
	if db == 0 {
		return 0, nil, false
	}
	return db, key, ok
}

// CutDatabase takes a key without its namespace prefix, and splits it into the database number and the key that a
// Redis client sees. It fails if the key does not start with a valid database number.
func CutDatabase(rest []byte) (db int, key []byte, ok bool) { return cutNumber(rest, numberEnd) }

func (n Namespace) marks() (start, end string) {
	if n.Spread {
		return spreadStart, spreadEnd
	}
	return oneShardStart, oneShardEnd
}

// cutNumber parses a database number, followed by the given terminator, at the start of b. It also returns the
// remaining bytes. The number must have no leading zero.
func cutNumber(b []byte, end string) (db int, rest []byte, ok bool) {
	digits := 0
	for digits < min(len(b), 2) && '0' <= b[digits] && b[digits] <= '9' {
		db = 10*db + int(b[digits]-'0')
		digits++
	}
	rest, ok = cutPrefixes(b[digits:], end)
	if !ok || digits == 0 || (digits > 1 && b[0] == '0') || db >= Databases {
		return 0, nil, false
	}
	return db, rest, true
}
