package keyspace

// The strings from which key prefixes are built. A namespace's name has neither a colon nor a brace, so no
// namespace's prefix begins with the prefix of another.
const (
	databaseStart, databaseEnd = "__db:", "__:"
	spreadStart, spreadEnd     = "__ns:", "__:"
	oneShardStart, oneShardEnd = "{__ns:", "__}"
	// numberEnd is the colon after the database number 3 in a key such as "{__ns:shop__}3:cart".
	numberEnd = ":"
)

// reservedPrefixes lists the key prefixes that are reserved for databases and namespaces, in key order.
var reservedPrefixes = [...]string{databaseStart, spreadStart, oneShardStart}

// ReservedRanges returns the key ranges that are reserved for namespaces and for databases other than 0, in key
// order.
func ReservedRanges() []Range {
	ranges := make([]Range, len(reservedPrefixes))
	for i, prefix := range reservedPrefixes {
		ranges[i] = WithPrefix([]byte(prefix))
	}
	return ranges
}

// NamespaceRanges returns the key ranges that are reserved for namespaces, in key order.
func NamespaceRanges() []Range {
	return []Range{WithPrefix([]byte(spreadStart)), WithPrefix([]byte(oneShardStart))}
}

// Reserved reports whether a stored key starts with a prefix that is reserved for databases or namespaces. It does
// not allocate.
func Reserved(full []byte) bool {
	if len(full) < len(databaseStart) || full[1] != '_' {
		return false
	}
	return hasPrefix(full, databaseStart) || InNamespace(full)
}

// InNamespace reports whether a stored key or pub/sub channel starts with a prefix that is reserved for namespaces.
func InNamespace(full []byte) bool {
	return hasPrefix(full, spreadStart) || hasPrefix(full, oneShardStart)
}

// OnlyInRoot reports whether no key with the given prefix can belong to a namespace.
func OnlyInRoot(prefix []byte) bool {
	begins := func(start string) bool { return len(prefix) <= len(start) && start[:len(prefix)] == string(prefix) }
	return !InNamespace(prefix) && !begins(spreadStart) && !begins(oneShardStart)
}

// InOneShard reports whether a stored key has the prefix of a namespace that keeps all its keys in one shard.
func InOneShard(full []byte) bool { return hasPrefix(full, oneShardStart) }

func hasPrefix(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix
}

// cutPrefixes removes the given prefixes from b, one after another. It reports false if a prefix does not match.
func cutPrefixes(b []byte, prefixes ...string) (rest []byte, ok bool) {
	for _, prefix := range prefixes {
		if !hasPrefix(b, prefix) {
			return nil, false
		}
		b = b[len(prefix):]
	}
	return b, true
}
