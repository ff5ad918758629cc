package optimistic

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// nodes holds the tree nodes of the collections that an attempt has used (C14).
//
// A collection is a head, which is read like a string, and a tree of numbered nodes. A small collection has only the
// head. A node is fetched when an op first needs it.
//
// Invariants:
//
//   - Fetched nodes belong to the version of the head that the attempt has read, so an op never sees a mixture of two
//     trees.
//   - Changed nodes are stored separately and take precedence, so a later fetch cannot overwrite one.
type nodes struct {
	// fetched holds the nodes as the shards have returned them.
	fetched map[nodeID][]byte
	// changed holds the nodes that jobs have written.
	changed map[nodeID][]byte
	// undo holds the previous content of each node that the current job has changed.
	undo nodeUndo
	// sweeps holds the read-ahead state of each collection for which the current job has had to fetch a node.
	sweeps map[string]*readahead.Sweep
	// bytes is the memory that all fetched and changed nodes take.
	bytes int
	// created counts the collections that the attempt has created.
	created int
}

// treeID identifies a collection throughout an attempt, even if it is renamed. Exactly one of its fields is set.
type treeID struct {
	// storedAt is the key under which the shard stores the collection.
	storedAt string
	// created is the serial number of a collection that the attempt has created. All nodes of such a collection are
	// in the Tx.
	created int
}

// treeID identifies the collection that the entry holds now.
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

// nodeUndo maps each changed node to its previous content in nodes.changed. That is nil if the node had not been
// changed before.
type nodeUndo map[nodeID][]byte

// find returns the current content of a node, or nil if the attempt does not have it.
func (n *nodes) find(id nodeID) []byte {
	if data := n.changed[id]; data != nil {
		return data
	}
	return n.fetched[id]
}

// apply stores the nodes that an op has written, and drops the nodes that the op has freed. It records their previous
// contents for the job's rollback, and also in the given savepoint, which may be nil.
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

// save records the previous content of a node. It does nothing if the map already has that node, or is nil.
func (u nodeUndo) save(id nodeID, data []byte) {
	if _, saved := u[id]; !saved && u != nil {
		u[id] = data
	}
}

// set stores the new content of a node in n.changed. Nil data removes the node from that map.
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

// nodeReader supplies the tree nodes of one key to one op, and fetches those that are missing.
type nodeReader struct {
	tx      *Tx
	key, op []byte
}

// Nodes returns the source of tree nodes for the op that is about to run on a key.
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
	if err := tx.fetchOne(missing, partition.Of(r.key)); err != nil {
		return nil, err
	}
	if data := tx.nodes.find(id); data != nil {
		tx.sweep(id, r.op)
		return data, nil
	}
	return nil, kvpb.Errorf(kvpb.Reason_REASON_FAULT, "the collection %.64q lacks its node %d", r.key, number)
}

// addNodes stores fetched nodes. It returns a conflict if they belong to another version of the key than the one that
// the attempt has read.
func (tx *Tx) addNodes(key []byte, got *kvpb.FetchNodesResponse) error {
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
