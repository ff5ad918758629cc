package keys

import "github.com/miruvor/miruvor/shard/partition"

// expiryHeadBytes is the number of bytes before the user key in a key of the expiry index.
const expiryHeadBytes = 1 + 8

// HashOf returns the hash of an engine key. In a split, this hash decides which new shard gets the key (S7).
//
// HashOf reports false for data that belongs to the shard as a whole. Of that data, a split copies the change history
// to both new shards (S21). fsm.Machine.Inherit handles the rest.
func HashOf(key []byte) (hash partition.Hash, hashed bool) {
	switch {
	case Data.Has(key):
		return partition.Of(UserKey(key)), true
	case Expiry.Has(key) && len(key) >= expiryHeadBytes:
		return partition.Of(key[expiryHeadBytes:]), true
	case Pieces.Has(key):
		hash, _, hashed = ParsePieceKey(key)
		return hash, hashed
	}
	if k, ok := ParseTreeKey(key); ok {
		hash, _ = k.Owner()
		return hash, true
	}
	hash, _, hashed = ParseDecision(key)
	return hash, hashed
}

// Has reports whether an engine key begins with the prefix.
func (p Prefix) Has(key []byte) bool { return len(key) > 0 && Prefix(key[0]) == p }
