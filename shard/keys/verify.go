package keys

import (
	"bytes"
	"fmt"
)

// maxDescribedBytes is the number of bytes after which Describe truncates a key.
const maxDescribedBytes = 128

// IsCompared reports whether an engine key is included when replicas are compared with each other (R49). The
// comparison covers user data with its indexes and counters, transactions, and the applied state.
// docs/internals/verification.md says why other records are left out. Changing what is covered needs a new feature
// level.
func IsCompared(key []byte) bool {
	return !History.Has(key) && !Session.Has(key) && (!Meta.Has(key) || bytes.Equal(key, State))
}

// Describe returns a readable description of an engine key, for use in messages.
func Describe(key []byte) string {
	if k, ok := ParseTreeKey(key); ok {
		hash, id := k.Owner()
		return fmt.Sprintf("a node of collection %d with the hash %08x", id, uint32(hash))
	}
	switch {
	case Data.Has(key):
		return quote(UserKey(key))
	case Expiry.Has(key) && len(key) >= expiryHeadBytes:
		return "the expiry of " + quote(key[expiryHeadBytes:])
	case Counts.Has(key) && len(key) > 1:
		return "the counters of " + quote(key[1:])
	case bytes.Equal(key, State):
		return "the applied state"
	}
	return "the internal record " + quote(key)
}

func quote(key []byte) string {
	if len(key) > maxDescribedBytes {
		return fmt.Sprintf("%q...", key[:maxDescribedBytes])
	}
	return fmt.Sprintf("%q", key)
}
