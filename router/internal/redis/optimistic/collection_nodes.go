package optimistic

import (
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// nodes holds what a round knows of the trees of its collections (C14).
//
// The head of a collection is read like a string, and is all there is to a small one. Further nodes
// are fetched when an op misses one. They must belong to the version of the head that the round
// has, so an op never sees a mixture of two trees.
//
// Changed nodes are kept apart and go first, so a later fetch cannot replace one.
type nodes struct {
	fetched map[nodeID][]byte
	changed map[nodeID][]byte
	undo    nodeUndo // of the current job
	bytes   int      // of fetched and changed
	created int      // collections
}

// treeID names a collection for the whole attempt, whichever key holds it. One of its fields is set.
type treeID struct {
	storedAt string // the key in the shard
	created  int    // its number, if the round has created it and so has all its nodes
}

func (e *entry) treeID() treeID {
	if e.tree == (treeID{}) {
		return treeID{storedAt: string(e.key)}
	}
	return e.tree
}

func (n *nodes) newTree() treeID {
	n.created++
	return treeID{created: n.created}
}

type nodeID struct {
	treeID
	number uint64
}

// nodeUndo has the former content of each changed node, or nil if it was unchanged.
type nodeUndo map[nodeID][]byte

func (n *nodes) find(id nodeID) []byte {
	if data := n.changed[id]; data != nil {
		return data
	}
	return n.fetched[id]
}

// apply stores the changes of an op. savepoint may be nil.
func (n *nodes) apply(of treeID, c *tree.Changes, savepoint nodeUndo) {
	if len(c.Written)+len(c.Freed) == 0 {
		return
	}
	if n.changed == nil {
		n.changed, n.undo = map[nodeID][]byte{}, nodeUndo{}
	}
	id := nodeID{treeID: of}
	change := func(number uint64, data []byte) {
		id.number = number
		n.undo.save(id, n.changed[id])
		savepoint.save(id, n.changed[id])
		n.set(id, data)
	}
	for _, number := range c.Freed {
		change(number, nil)
	}
	for _, node := range c.Written {
		change(node.Number, node.Data)
	}
}

func (u nodeUndo) save(id nodeID, data []byte) {
	if _, saved := u[id]; !saved && u != nil {
		u[id] = data
	}
}

func (n *nodes) set(id nodeID, data []byte) {
	if old := n.changed[id]; old != nil {
		n.bytes -= nodeOverhead + len(old)
		delete(n.changed, id)
	}
	if data != nil {
		n.bytes += nodeOverhead + len(data)
		n.changed[id] = data
	}
}

func (n *nodes) restore(u nodeUndo) {
	for id, data := range u {
		n.set(id, data)
	}
}

// nodeReader reads the nodes of one key for one op.
type nodeReader struct {
	tx      *Tx
	key, op []byte
}

// Nodes serves the op that is about to run.
func (s *records) Nodes(key []byte, _ *keys.Record, op []byte) collection.Nodes {
	s.reader = nodeReader{s.tx, key, op}
	return &s.reader
}

func (r *nodeReader) Node(number uint64) ([]byte, error) {
	tx, e := r.tx, r.tx.entries[string(r.key)]
	id := nodeID{e.treeID(), number}
	if data := tx.findNode(id); data != nil {
		return data, nil
	}
	missing := lookup{key: []byte(id.storedAt), node: number, op: r.op, job: tx.job}
	if tx.trial.defers(missing) {
		return nil, errDeferred
	}
	if err := tx.fetchOne(missing, partition.Of(r.key)); err != nil {
		return nil, err
	}
	if data := tx.nodes.find(id); data != nil {
		return data, nil
	}
	return nil, kvpb.Errorf(kvpb.Reason_REASON_FAULT, "the collection %.64q lacks its node %d", r.key, number)
}

var errDeferred = errors.New("the node is fetched after the trial")

// rememberNodes keeps fetched nodes. If they belong to another version of the key, it returns a conflict.
func (tx *Tx) rememberNodes(key []byte, got *kvpb.FetchNodesResponse) error {
	if got.GetHead().GetVersion() != tx.reads[string(key)].GetVersion() {
		return &conflict{hash: partition.Of(key)}
	}
	if err := tx.reserve(len(got.Nodes)*nodeOverhead + got.SizeVT()); err != nil {
		return err
	}
	n := &tx.nodes
	if n.fetched == nil {
		n.fetched = map[nodeID][]byte{}
	}
	id := nodeID{treeID: treeID{storedAt: string(key)}}
	for _, node := range got.Nodes {
		id.number = node.Number
		if n.fetched[id] == nil {
			n.fetched[id] = node.Data
			n.bytes += nodeOverhead + len(node.Data)
		}
	}
	return nil
}
