package collection

import (
	"bytes"
	"encoding/binary"

	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// In a collection's B+tree, fields and members are ordered by a hash of their name (C3). Unlike names, hashes differ
// within their first bytes, so inner nodes need only short separator keys. The hash also serves as a scan cursor that
// needs no state on the server.
const (
	// nameHashBits is the width of the hash of a field or member name. Clients get the hash as a scan cursor. Lua and
	// JavaScript store numbers as float64, which holds 52 bits without rounding.
	nameHashBits  = 52
	nameHashBytes = 7
	// oneStepElements is the collection size, in elements, up to which a scan ignores COUNT, as Redis does. The scan
	// then returns the whole collection in one call, unless that exceeds maxStepBytes.
	oneStepElements = 128
	// oneStepBytes is the longest name or value in such a collection, from past.ElementSizes on (C43).
	oneStepBytes = 64
	// One call of HSCAN, SSCAN or ZSCAN stops after this many bytes or entries, whatever COUNT the client has given.
	maxStepBytes   = 1 << 20
	maxStepEntries = 1 << 14
)

// Cursors is the number of possible cursor values in HSCAN, SSCAN and ZSCAN. A cursor is the hash of a name, so
// fields and members are spread evenly over these values.
const Cursors = 1 << nameHashBits

// CursorOf returns the position of a field or member in a scan such as HSCAN. That position is the hash of the name.
// A scan reaches the element if it starts at this cursor or a lower one.
func CursorOf(name []byte) uint64 { return hashOf(name) >> (64 - nameHashBits) }

// nameKey returns the key of a field or member in the collection's B+tree. The key consists of the prefix, the hash
// of the name, and the name itself.
func nameKey(prefix string, name []byte) []byte {
	key := hashKey(prefix, CursorOf(name), len(name))
	return append(key, name...)
}

// nameOf extracts the name of a field or member from its B+tree key.
func nameOf(prefix string, key []byte) []byte { return key[len(prefix)+nameHashBytes:] }

// The B+tree key of a field or member has three parts: a prefix, the hash of its name, and the name. hashKey builds
// the first two parts, and leaves capacity for "room" more bytes.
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

// scanNames serves one call of HSCAN, SSCAN or ZSCAN, and returns the next cursor, or zero at the end. "total" is the
// number of fields or members in the collection, and "count" is roughly how many to visit. A cursor is the hash of a
// name, so names with the same hash are always visited in the same call.
func (c *call) scanNames(prefix string, total, cursor, count uint64, visit func(tree.Entry)) (next uint64) {
	if cursor >= 1<<nameHashBits {
		return 0
	}
	if count < total && total <= oneStepElements && !c.hasLongElement(0, total, len(prefix)+nameHashBytes) {
		count = total
	}
	count = min(max(count, 1), maxStepEntries)
	from, _ := c.tree.Rank(hashKey(prefix, cursor, 0))
	visited, size, last := uint64(0), 0, uint64(0)
	for e := range c.tree.Ascend(from, c.tree.Len()-c.expiryEntries()) {
		if !bytes.HasPrefix(e.KeyPrefix(), []byte(prefix)) {
			break
		}
		hash := hashInKey(prefix, e.KeyPrefix())
		if (visited >= count || size >= maxStepBytes) && hash != last {
			return hash
		}
		visit(e)
		visited++
		size += e.KeySize() + e.Size()
		last = hash
	}
	return 0
}

// hasLongElement reports whether a name or a value at the ranks [from, to) exceeds oneStepBytes. The names start at
// nameOffset in their keys.
func (c *call) hasLongElement(from, to uint64, nameOffset int) bool {
	if c.level < past.ElementSizes {
		return false
	}
	for e := range c.tree.Ascend(from, to) {
		valueBytes := 0
		if c.typ == Hash {
			_, numberBytes := insertionOf(e)
			valueBytes = e.Size() - numberBytes
		}
		if max(e.KeySize()-nameOffset, valueBytes) > oneStepBytes {
			return true
		}
	}
	return false
}
