package keys

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/partition"
)

// TreeKey is the engine key of a node or of garbage (C1). Integers are big endian.
//
//	'n' + hash (u32) + collection ID (u64) + number (u64)    a node
//	'g' + version (u64) + hash (u32) + collection ID (u64)   the garbage of one write, oldest first
//
// The hash is that of the collection's user key. A collection's ID is the version of the write that
// created it, and the versions of a hash never repeat (S5).
type TreeKey [TreeKeyBytes]byte

// TreeKeyBytes is the length of a TreeKey.
const TreeKeyBytes = 1 + 4 + 8 + 8

// NodeKey returns the key of a node.
func NodeKey(hash partition.Hash, id, number uint64) (k TreeKey) {
	k[0] = byte(Nodes)
	binary.BigEndian.PutUint32(k[1:], uint32(hash))
	binary.BigEndian.PutUint64(k[5:], id)
	binary.BigEndian.PutUint64(k[13:], number)
	return k
}

// GarbageKey returns the key of the record that lists the nodes which one write has made unreachable in a collection.
// The version identifies the write.
func GarbageKey(version uint64, hash partition.Hash, id uint64) (k TreeKey) {
	k[0] = byte(Garbage)
	binary.BigEndian.PutUint64(k[1:], version)
	binary.BigEndian.PutUint32(k[9:], uint32(hash))
	binary.BigEndian.PutUint64(k[13:], id)
	return k
}

// ParseTreeKey returns an engine key as a TreeKey, if it is one.
func ParseTreeKey(key []byte) (k TreeKey, ok bool) {
	if len(key) != TreeKeyBytes || !Nodes.Has(key) && !Garbage.Has(key) {
		return k, false
	}
	return TreeKey(key), true
}

// Owner returns the hash and the ID of the collection to which the node or the garbage belongs.
func (k *TreeKey) Owner() (hash partition.Hash, id uint64) {
	owner := k[1:]
	if Prefix(k[0]) == Garbage {
		owner = k[9:]
	}
	return partition.Hash(binary.BigEndian.Uint32(owner)), binary.BigEndian.Uint64(owner[4:])
}

// Number returns the number of a node.
func (k *TreeKey) Number() uint64 { return binary.BigEndian.Uint64(k[13:]) }

// The values of nodes and of garbage begin with a format (u8) and a number (u64, little endian).
//
//	a node    the version of its last write, and what package collection has encoded
//	garbage   the shard's time at the write, and the numbers of subtrees as unsigned varints
const (
	treeFormat    = 1
	treeHeadBytes = 1 + 8
)

// AppendNode encodes the value of a node.
func AppendNode(b []byte, version uint64, data []byte) []byte {
	return append(binary.LittleEndian.AppendUint64(append(b, treeFormat), version), data...)
}

// ParseNode decodes the value of a node. The returned data points into that value.
func ParseNode(value []byte) (version uint64, data []byte, err error) {
	if err := CheckFormat(value, treeFormat); err != nil {
		return 0, nil, fmt.Errorf("a record of a collection: %w", err)
	}
	if len(value) < treeHeadBytes {
		return 0, nil, fmt.Errorf("a record of a collection has only %d bytes", len(value))
	}
	return binary.LittleEndian.Uint64(value[1:]), value[treeHeadBytes:], nil
}

// GarbageList lists subtrees that are no longer reachable from any collection's head record (C8).
type GarbageList struct {
	// SinceMs is the shard's time at which the subtrees became unreachable.
	SinceMs uint64
	// Numbers are the node numbers of the subtrees' roots. The last is reclaimed first.
	Numbers []uint64
}

// AppendGarbage encodes the value of a garbage record.
func AppendGarbage(b []byte, g GarbageList) []byte {
	b = AppendNode(b, g.SinceMs, nil)
	for _, number := range g.Numbers {
		b = binary.AppendUvarint(b, number)
	}
	return b
}

// ParseGarbage decodes the value of a garbage record.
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
