// Package functionkey names the key that holds a namespace's libraries of Redis functions (X55). The key lies within
// the namespace and outside its databases, so it moves with the namespace, and no Redis command names it:
//
//	the root          __db:__functions__
//	shop, one shard   {__ns:shop__}__functions__
//	shop, spread      __ns:shop__:__functions__
//
// Its value is a payload of FUNCTION DUMP (rdb.EncodeLibraries). The names are part of the stored data and must never
// change. The package is pure, and imports only package keyspace.
package functionkey

import (
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
)

const (
	name   = "__functions__"
	ofRoot = "__db:" + name
)

// Of returns the full key of a namespace's libraries.
func Of(n keyspace.Namespace) []byte {
	if n.IsRoot() {
		return []byte(ofRoot)
	}
	return append(n.Prefix(), name...)
}

// Is reports whether a full key holds the libraries of some namespace. It does not allocate.
func Is(full []byte) bool {
	prefix, rest, _ := keyspace.CutNamespace(full)
	if len(prefix) == 0 {
		return string(full) == ofRoot
	}
	return string(rest) == name
}

// OtherKeys returns the ranges of a namespace without the key of its libraries, in key order.
func OtherKeys(n keyspace.Namespace) (ranges []keyspace.Range) {
	key := Of(n)
	for _, r := range n.Ranges() {
		if r.Contains(key) {
			ranges = append(ranges, keyspace.Range{Start: r.Start, End: key})
			r.Start = slices.Concat(key, []byte{0})
		}
		ranges = append(ranges, r)
	}
	return ranges
}
