package optimistic

import (
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/partition"
)

// largeOp supplies the nodes of an op that has exceeded the usual limits, and bounds its memory.
//
// Usually a store runs the op to learn which nodes the router needs (C14). It would have to run a large op from the
// start for each response. Such an op walks along the tree, so a miss fetches the subtrees that come next instead.
type largeOp struct {
	tx     *Tx
	tree   treeID
	hash   partition.Hash
	writes bool
	// siblings maps each node that the op may read next to all children of its parent.
	siblings map[uint64][]uint64
	// nodeWork is the part of the op's work whose memory the Tx has counted already.
	nodeWork int
}

// Enlarge implements effect.Enlarger. Only in a commit in pieces does a shard run a write with the same limits.
func (s *records) Enlarge(key []byte, code collection.Code, stored *collection.Stored) (err error) {
	if code.Writes() {
		stored.Large, err = s.tx.UsePieces(key)
	} else {
		err = s.tx.Enlarge()
		stored.Large = err == nil
	}
	e := s.tx.entries[string(key)]
	op := &largeOp{tx: s.tx, tree: e.treeID(), hash: e.hash, writes: code.Writes(), siblings: map[uint64][]uint64{}}
	stored.Nodes, stored.Meter = op, op
	return err
}

// Allow implements collection.Meter.
func (o *largeOp) Allow(bytes int) error {
	if o.writes {
		o.tx.large.opBytes = max(o.tx.large.opBytes, bytes)
	}
	return o.tx.reserve(bytes - o.nodeWork)
}

// Node implements collection.Nodes.
func (o *largeOp) Node(number uint64) (data []byte, err error) {
	id := nodeID{o.tree, number}
	if data = o.tx.findNode(id); data == nil {
		data, err = o.tx.fetchNode(id, lookup{subtrees: o.missingFrom(number), maxBytes: subtreeBytes}, o.hash)
	}
	delete(o.siblings, number)
	o.nodeWork += collection.NodeWork(data)
	if err != nil || tree.IsValue(number) {
		return data, err
	}
	children, err := tree.Children(data)
	for _, child := range children {
		o.siblings[child] = children
	}
	return data, err
}

// missingFrom lists a node and its missing siblings in the order in which the op will probably read them. The op is
// taken to walk backwards if no later sibling is missing.
func (o *largeOp) missingFrom(number uint64) []uint64 {
	all := slices.Clone(o.siblings[number])
	all = slices.DeleteFunc(all, func(n uint64) bool { return n != number && o.tx.findNode(nodeID{o.tree, n}) != nil })
	switch at := slices.Index(all, number); at {
	case -1:
		return []uint64{number}
	case len(all) - 1:
		slices.Reverse(all)
		return all
	default:
		return all[at:]
	}
}
