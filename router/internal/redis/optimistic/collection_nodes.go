package optimistic

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// nodes holds the tree nodes of the collections that an attempt has used (C14).
//
// A collection is stored as a head, which is the record under its key, and a B+tree of numbered nodes. A small
// collection has only the head. A node is fetched when an op first needs it.
//
// Invariants:
//
//   - Fetched nodes belong to the version of the head that the attempt has read, so an op never sees a mixture of two
//     trees. Within a version, a number always means the same node (C36).
//   - Changed nodes are stored separately and take precedence, so a later fetch cannot overwrite one.
type nodes struct {
	// fetched holds the B+tree nodes, exactly as the shards have returned them.
	fetched map[nodeID][]byte
	// changed holds the nodes that jobs have created or modified.
	changed map[nodeID][]byte
	// undo holds the previous content of each B+tree node that the current job has changed. It is used to roll back
	// that job's changes to collections.
	undo nodeUndo
	// sweeps holds the current job's read-ahead state for each collection, by key. A Sweep detects that the job is
	// looping over a large collection, and decides which parts to prefetch.
	sweeps map[string]*readahead.Sweep
	// latestHeads has, by key, the head that came with the last fetch, for each sorted set that is being pruned.
	latestHeads map[string][]byte
	// bytes is the total memory of the data in nodes.fetched and nodes.changed.
	bytes int
	// created counts the collections that the attempt has created. The count gives each new collection a unique
	// treeID.
	created int
}

// treeID identifies the B+tree that stores a collection. The ID is valid within one transaction, and stays the same
// if a job renames the collection. Exactly one of its fields is set.
type treeID struct {
	// storedAt is the key that the collection has in its shard, before any rename in this transaction.
	storedAt string
	// "created" numbers the collections that this transaction has created. It is zero for a collection that already
	// existed. A new collection is only in the router's memory until the commit, so it is never fetched from a shard.
	created int
}

// treeID returns the ID of the collection that e.key holds now. A job may have created that collection, or moved it
// here from another key.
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

// nodeUndo is an undo log for the B+trees. It maps each changed node to the node's previous value in nodes.changed.
// That value is nil if the transaction had not changed the node before.
type nodeUndo map[nodeID][]byte

// find returns the current content of a node. It returns nil if the node has been neither fetched nor written.
func (n *nodes) find(id nodeID) []byte {
	if data := n.changed[id]; data != nil {
		return data
	}
	return n.fetched[id]
}

// apply records an op's changes to the B+tree. The previous content of each written or freed node is saved for
// rollbacks, in up to two places:
//   - n.undo, which can undo the whole job.
//   - "savepoint", if not nil, which can undo only the current command.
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

// save records the content of a collection's B+tree node before a change, for a rollback. It does nothing if u is nil
// or already has that node.
func (u nodeUndo) save(id nodeID, data []byte) {
	if _, saved := u[id]; !saved && u != nil {
		u[id] = data
	}
}

// set stores the uncommitted content of one node. If data is nil, the node's uncommitted content is dropped.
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

// nodeReader lets one op read the nodes of the B+tree in which a collection is stored. It fetches missing nodes from
// the shard.
type nodeReader struct {
	tx      *Tx
	key, op []byte
}

// Nodes returns the reader through which the given op accesses the collection at this key.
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
	data, err := tx.fetchNode(id, lookup{op: r.op}, e.hash)
	if err == nil {
		tx.sweep(id, r.op)
	}
	return data, err
}

// fetchNode reads a missing node, and with it those that the lookup describes.
func (tx *Tx) fetchNode(id nodeID, l lookup, hash partition.Hash) ([]byte, error) {
	l.key, l.node, l.job = []byte(id.storedAt), id.number, tx.job
	if err := tx.fetchOne(l, hash); err != nil {
		return nil, err
	}
	if data := tx.nodes.fetched[id]; data != nil {
		return data, nil
	}
	if tx.nodes.latestHeads[id.storedAt] != nil {
		return nil, effect.ErrPruned
	}
	return nil, kvpb.Errorf(kvpb.Reason_REASON_FAULT, "the collection %.64q lacks its node %d", l.key, id.number)
}

// addNodes stores fetched parts of a collection (B+tree nodes) in the Tx. It returns a conflict if the collection's
// version has changed since the transaction read the key.
func (tx *Tx) addNodes(key []byte, got *kvpb.FetchNodesResponse) error {
	if got.GetHead().GetVersion() != tx.reads[string(key)].GetVersion() {
		if collection.Type(tx.reads[string(key)].GetType()) == collection.Chunked {
			tx.chunkConflicts++
		}
		return &conflict{hash: partition.Of(key)}
	}
	if hasLostPrunes(tx.reads[string(key)].GetResponse, got.Head) {
		tx.runner.cache.Verify(key, got.Head)
		return &conflict{hash: partition.Of(key)}
	}
	if err := tx.reserve(len(got.Nodes)*nodeOverhead + got.SizeVT()); err != nil {
		return err
	}
	n := &tx.nodes
	if n.fetched == nil {
		n.fetched = map[nodeID][]byte{}
	}
	if awaitsPrune(tx.reads[string(key)].GetResponse) {
		n.noteHead(key, got.Head.Value)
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
