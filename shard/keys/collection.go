package keys

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/partition"
)

// TreeKey is an engine key for a large collection, which is stored as a tree (C1). The key names either a tree node
// or a garbage record. A garbage record lists the nodes that one write has left unused. Integers are big endian.
//
//	'n' + hash (u32) + collection ID (u64) + number (u64)    a node
//	'g' + version (u64) + hash (u32) + collection ID (u64)   a garbage record; the oldest sorts first
//
// The hash comes from the collection's user key. The ID is the version of the write that created the collection. Hash
// and ID together identify a collection, because writes with the same hash never share a version (S5).
type TreeKey [TreeKeyBytes]byte

// TreeKeyBytes is the length of a TreeKey.
const TreeKeyBytes = 1 + 4 + 8 + 8

// NodeKey returns the engine key of one node of the tree in which a large collection is stored.
func NodeKey(hash partition.Hash, id, number uint64) (k TreeKey) {
	k[0] = byte(Nodes)
	binary.BigEndian.PutUint32(k[1:], uint32(hash))
	binary.BigEndian.PutUint64(k[5:], id)
	binary.BigEndian.PutUint64(k[13:], number)
	return k
}

// GarbageKey returns the engine key of a garbage record. A large collection is stored as a tree, and such a record
// lists the tree nodes that one write has left unused. The version identifies that write.
func GarbageKey(version uint64, hash partition.Hash, id uint64) (k TreeKey) {
	k[0] = byte(Garbage)
	binary.BigEndian.PutUint64(k[1:], version)
	binary.BigEndian.PutUint32(k[9:], uint32(hash))
	binary.BigEndian.PutUint64(k[13:], id)
	return k
}

// FirstOfVersion returns a lower bound for all garbage keys with the version of the garbage key k.
func (k *TreeKey) FirstOfVersion() TreeKey { return GarbageKey(binary.BigEndian.Uint64(k[1:]), 0, 0) }

// ParseTreeKey converts an engine key to a TreeKey. It returns false for any other kind of key.
func ParseTreeKey(key []byte) (k TreeKey, ok bool) {
	if len(key) != TreeKeyBytes || (!Nodes.Has(key) && !Garbage.Has(key)) {
		return k, false
	}
	return TreeKey(key), true
}

// Owner identifies the collection to which the key belongs. It returns the hash of the collection's user key, and the
// collection's ID.
func (k *TreeKey) Owner() (hash partition.Hash, id uint64) {
	owner := k[1:]
	if Prefix(k[0]) == Garbage {
		owner = k[9:]
	}
	return partition.Hash(binary.BigEndian.Uint32(owner)), binary.BigEndian.Uint64(owner[4:])
}

// Number returns the node number in k.
func (k *TreeKey) Number() uint64 { return binary.BigEndian.Uint64(k[13:]) }

// A large collection is stored as a tree, in two kinds of records. Each record begins with the byte treeFormat and a
// little-endian u64.
//   - In a tree node, the u64 is the version of the node's last write. The node's data follows.
//   - In a GarbageList, which lists removed subtrees, the u64 is the time of the removal on the shard's clock. The
//     node numbers of the subtrees' roots follow, as unsigned varints.
const (
	treeFormat    = 1
	treeHeadBytes = 1 + 8
)

// AppendNode encodes one node of the tree in which a large collection is stored.
func AppendNode(b []byte, version uint64, data []byte) []byte {
	return append(binary.LittleEndian.AppendUint64(append(b, treeFormat), version), data...)
}

// ParseNode decodes one node of the tree in which a large collection is stored. The returned data shares memory with
// the input.
func ParseNode(value []byte) (version uint64, data []byte, err error) {
	if err := CheckFormat(value, treeFormat); err != nil {
		return 0, nil, fmt.Errorf("a record of a collection: %w", err)
	}
	if len(value) < treeHeadBytes {
		return 0, nil, fmt.Errorf("a record of a collection has only %d bytes", len(value))
	}
	return binary.LittleEndian.Uint64(value[1:]), value[treeHeadBytes:], nil
}

// GarbageList lists the parts of a large collection that await deletion from the engine (C8). A large collection is
// stored as a tree, and these parts are the subtrees that one write has removed from it.
type GarbageList struct {
	// SinceMs is when a write removed this data from its collection and made it garbage, in ms on the shard's clock.
	SinceMs uint64
	// Numbers identifies the subtrees that await deletion from a large collection's tree. It holds the node number of
	// each subtree's root. Deletion starts at the end of the list.
	Numbers []uint64
}

// AppendGarbage encodes a GarbageList.
func AppendGarbage(b []byte, g GarbageList) []byte {
	b = AppendNode(b, g.SinceMs, nil)
	for _, number := range g.Numbers {
		b = binary.AppendUvarint(b, number)
	}
	return b
}

// ParseGarbage decodes a GarbageList.
func ParseGarbage(value []byte) (GarbageList, error) {
	since, rest, err := ParseNode(value)
	if err != nil {
		return GarbageList{}, err
	}
	g := GarbageList{SinceMs: since}
	for len(rest) > 0 {
		number, after, ok := cutUvarint(rest)
		if !ok {
			return GarbageList{}, errors.New("a list of garbage ends early")
		}
		g.Numbers, rest = append(g.Numbers, number), after
	}
	return g, nil
}
