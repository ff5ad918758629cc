package collection

import (
	"bytes"
	"encoding/binary"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// Fields and members are ordered by a hash of their name (C3). That keeps the separator keys in the tree short, even
// if names share long prefixes. A hash also serves as a scan cursor that needs no state on the server.
const (
	// nameHashBits is small enough that Lua and JavaScript hold a cursor exactly in their numbers.
	nameHashBits  = 52
	nameHashBytes = 7
	// oneStepElements is the largest collection that a scan returns whole, as Redis does.
	oneStepElements = 128
	// A step of a scan ends after this many bytes or entries, whatever COUNT the client has given.
	maxStepBytes   = 1 << 20
	maxStepEntries = 1 << 14
)

// Cursors is the number of different cursors. Fields and members are spread evenly over them.
const Cursors = 1 << nameHashBits

// CursorOf returns the highest cursor from which a scan finds a field or member.
func CursorOf(name []byte) uint64 { return hashOf(name) >> (64 - nameHashBits) }

// nameKey returns the key of a name in the tree: the prefix, the hash of the name, and the name.
func nameKey(prefix string, name []byte) []byte {
	key := hashKey(prefix, CursorOf(name), len(name))
	return append(key, name...)
}

// nameOf returns the name in a key that nameKey has built.
func nameOf(prefix string, key []byte) []byte { return key[len(prefix)+nameHashBytes:] }

// hashKey returns the lowest tree key that has the given hash. The argument room is spare capacity for appending a
// name.
func hashKey(prefix string, hash uint64, room int) []byte {
	key := append(make([]byte, 0, len(prefix)+8+room), prefix...)
	key = binary.BigEndian.AppendUint64(key, hash<<(64-nameHashBits))
	return key[:len(prefix)+nameHashBytes]
}

func hashInKey(prefix string, key []byte) uint64 {
	var b [8]byte
	copy(b[:], key[len(prefix):len(prefix)+nameHashBytes])
	return binary.BigEndian.Uint64(b[:]) >> (64 - nameHashBits)
}

// scanNames performs one step of HSCAN, SSCAN or ZSCAN, and returns the next cursor, or zero at the end. The argument
// total is the number of names in the collection, and the argument count is roughly how many entries to visit. Names
// with the same hash are always visited in the same step.
func (c *call) scanNames(prefix string, total, cursor, count uint64, visit func(tree.Entry)) (next uint64) {
	if cursor >= 1<<nameHashBits {
		return 0
	}
	if total <= oneStepElements {
		count = total
	}
	count = min(max(count, 1), maxStepEntries)
	from, _ := c.tree.Rank(hashKey(prefix, cursor, 0))
	visited, size, last := uint64(0), 0, uint64(0)
	for e := range c.tree.Ascend(from, c.tree.Len()-c.expiryEntries()) {
		if !bytes.HasPrefix(e.Key, []byte(prefix)) {
			break
		}
		hash := hashInKey(prefix, e.Key)
		if (visited >= count || size >= maxStepBytes) && hash != last {
			return hash
		}
		visit(e)
		visited++
		size += len(e.Key) + e.Size()
		last = hash
	}
	return 0
}
