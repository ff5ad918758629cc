// Package keyspace defines the prefixes that keep Redis's databases and namespaces apart.
//
// A keyspace is one database of one namespace. The router adds the keyspace's prefix to each key from a Redis client,
// and removes it from each reply. Package plainkeys does the same for gRPC and HTTP clients. Stores see the key with
// its prefix, which is called the full key:
//
//	namespace         database   full key of "cart"
//	the root          0          cart
//	the root          3          __db:3__:cart
//	shop, one shard   3          {__ns:shop__}3:cart
//	shop, spread      3          __ns:shop__:3:cart
//
// The first {hash tag} of a key decides its shard, so a prefix in braces keeps a whole namespace in one shard. The
// prefixes are part of the stored data and must never change. Their constants are in reserved.go.
//
// The package is pure: it has no state, and imports only the protocols.
package keyspace

import (
	"strconv"
)

// Databases is how many databases each namespace has. Their numbers begin with 0.
const Databases = 16

// Keyspace is one database of a namespace. The zero value is database 0 of the root namespace.
type Keyspace struct {
	Namespace Namespace
	DB        int
}

// Parse splits a stored key into its namespace and database, and the key that a Redis client sees. It fails if the
// key starts with a malformed namespace or database prefix. The returned key shares the argument's memory.
func Parse(full []byte) (k Keyspace, key []byte, ok bool) {
	k.Namespace, _, ok = NamespaceOf(full)
	if !ok {
		return Keyspace{}, nil, false
	}
	k.DB, key, ok = k.Namespace.Split(full)
	if !ok {
		return Keyspace{}, nil, false
	}
	return k, key, true
}

// InDatabase0 rewrites the prefix of a stored key, so that the key lies in database 0 of the same namespace. A key
// with a malformed prefix is returned unchanged.
func InDatabase0(full []byte) []byte {
	if !Reserved(full) {
		return full
	}
	k, key, ok := Parse(full)
	if !ok || k.DB == 0 {
		return full
	}
	return k.Namespace.Database(0).Key(key)
}

// Prefix returns the bytes that precede each key of the keyspace. Database 0 of the root namespace has no prefix.
func (k Keyspace) Prefix() []byte {
	switch {
	case !k.Namespace.IsRoot():
		return append(strconv.AppendInt(k.Namespace.Prefix(), int64(k.DB), 10), numberEnd...)
	case k.DB == 0:
		return nil
	}
	return append(strconv.AppendInt([]byte(databaseStart), int64(k.DB), 10), databaseEnd...)
}

// Key adds the keyspace's prefix to a key.
func (k Keyspace) Key(key []byte) []byte { return append(k.Prefix(), key...) }

// Ranges returns the key ranges of this database, in key order. Normally there is one range: the keys with the
// database's prefix.
//
// Database 0 of the root namespace has no prefix. Its ranges are the gaps around the prefixes that are reserved for
// other databases and namespaces.
func (k Keyspace) Ranges() []Range {
	if k == (Keyspace{}) {
		return without(reservedPrefixes[:]...)
	}
	return []Range{WithPrefix(k.Prefix())}
}
