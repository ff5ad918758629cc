package fsm

import (
	"fmt"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// trees buffers the current batch's changes to the B+trees in which collections store their elements (C6). It holds
// changes to tree nodes and to garbage records. The pieces of an [upload] are buffered here too.
//
// Changes to trees are kept apart from the writes of user keys, because they use no version and watches do not see
// them. Each change is appended to a list, and points to the previous change of the same node or record. A rollback
// just truncates the list. Only the last change of each node is written to the engine.
//
// Invariants:
//
//   - Every stored node is reachable from exactly one head, expired or not, from one [draft], or from one garbage
//     record. Changes to a head, its nodes and its garbage records are therefore committed or rolled back together.
//   - No node has a higher version than the head of its collection (C7).
//   - hadNodes is true if any node is stored (C9).
type trees struct {
	changes []treeChange
	newest  map[keys.TreeKey]int // for each key, the index of its last change in trees.changes
	bytes   int                  // the total size of the changes' keys and data
	// mark is the length of changes at the last savepoint. A rollback undoes all later changes together, so they may
	// overwrite each other. Otherwise a transaction would keep a copy of a node for each of its ops.
	mark int

	hadNodes       bool
	hadNodesStored bool
	// newGarbage means that a cleanup is needed, because Flush has stored a new list of unused B+tree nodes.
	// Machine.TakeGarbage reads and resets the flag.
	newGarbage bool
	written    uint64 // see [Machine.NodesWritten]
}

// treeChange is a write or deletion of a tree node, or of a garbage record.
type treeChange struct {
	key     keys.TreeKey
	deleted bool
	// data holds the bytes to store. For a B+tree node, flushTrees stores the field "version" together with these
	// bytes.
	data            []byte
	number, version uint64 // the node's number and version, if the change writes a tree node
	// before is the 1-based position in trees.changes of the previous change to the same key, or 0 if there is none.
	before int
}

func (t *trees) add(c treeChange) {
	if t.newest == nil {
		t.newest = map[keys.TreeKey]int{}
	}
	if at, ok := t.newest[c.key]; ok && at >= t.mark {
		c.before = t.changes[at].before
		t.bytes += len(c.data) - len(t.changes[at].data)
		t.changes[at] = c
		return
	} else if ok {
		c.before = at + 1
	}
	t.newest[c.key] = len(t.changes)
	t.changes = append(t.changes, c)
	t.bytes += keys.TreeKeyBytes + len(c.data)
}

// deletes reports whether the newest buffered change of a key deletes it.
func (t *trees) deletes(key keys.TreeKey) bool {
	at, changed := t.newest[key]
	return changed && t.changes[at].deleted
}

// rollback discards the buffered changes to collection nodes, starting at the given index of t.changes.
func (t *trees) rollback(to int) {
	for at := len(t.changes) - 1; at >= to; at-- {
		c := &t.changes[at]
		t.bytes -= keys.TreeKeyBytes + len(c.data)
		if c.before > 0 {
			t.newest[c.key] = c.before - 1
		} else {
			delete(t.newest, c.key)
		}
	}
	clear(t.changes[to:])
	t.changes = t.changes[:to]
}

func (t *trees) clear() {
	if len(t.changes) > usualTreeChanges {
		t.changes, t.newest = nil, nil
	}
	t.changes = emptied(t.changes)
	clear(t.newest)
	t.bytes, t.mark = 0, 0
}

// readTree reads a node of a collection's B+tree, or a stored list of nodes to delete. It sees the writes of the
// current batch. For a node, it strips the version that is stored with the data. If "keep" is true, a node that is
// read from the engine is also cached.
func (m *Machine) readTree(key keys.TreeKey, keep bool) (data []byte, found bool, err error) {
	if at, changed := m.trees.newest[key]; changed {
		c := &m.trees.changes[at]
		return c.data, !c.deleted, nil
	}
	m.key = append(m.key[:0], key[:]...)
	if node, found := m.cached.get(m.key); found {
		return node.Value, true, nil
	}
	data, found, err = m.view.Get(m.key)
	if !found || !keys.Nodes.Has(m.key) {
		return data, found, err
	}
	_, data, err = keys.ParseNode(data)
	if err == nil && keep {
		m.cached.keep(m.key, keys.Record{Value: data})
	}
	return data, true, err
}

// worthKeeping reports whether a node should be cached. Nodes that hold a large value are not cached, because few ops
// read them. Their bytes may also point into a log entry, which the cache would then keep in memory.
func worthKeeping(number uint64) bool { return !tree.IsValue(number) }

// Collections keep their elements in B+trees, whose changes are buffered in m.trees. flushTrees writes those changes
// into the engine batch. If a key has changed several times, only its last change is written.
func (m *Machine) flushTrees(b engine.Batch) {
	t, space := &m.trees, m.view.Space()
	for at := range t.changes {
		c := &t.changes[at]
		switch {
		case t.newest[c.key] != at:
		case c.deleted:
			m.cached.forget(c.key[:])
			b.Delete(space, c.key[:])
		case keys.Nodes.Has(c.key[:]):
			if worthKeeping(c.number) {
				m.cached.keep(c.key[:], keys.Record{Value: c.data})
			}
			value := m.scratchFor(len(c.data))
			*value = keys.AppendNode((*value)[:0], c.version, c.data)
			b.Put(space, c.key[:], *value)
			t.written++
		default:
			b.Put(space, c.key[:], c.data)
			t.newGarbage = t.newGarbage || keys.Garbage.Has(c.key[:])
		}
	}
	if t.hadNodes && !t.hadNodesStored {
		t.hadNodesStored = true
		putHadNodes(b, space)
	}
}

func putHadNodes(b engine.Batch, space engine.Space) { b.Put(space, keys.HadNodes, []byte{1}) }

func (m *Machine) loadTrees() (err error) {
	_, m.trees.hadNodesStored, err = m.view.Get(keys.HadNodes)
	m.trees.hadNodes = m.trees.hadNodesStored
	return err
}

// nodesOf reads the B+tree nodes of one collection for an op. It runs on the only goroutine that writes nodes. So
// unlike other readers, it need not check node versions to detect concurrent writes (C7).
type nodesOf struct {
	m   *Machine
	key []byte
	id  uint64
}

func (s records) Nodes(key []byte, head *keys.Record, _ []byte) collection.Nodes {
	s.m.nodes = nodesOf{m: s.m, key: key, id: head.Collection}
	return &s.m.nodes
}

func (n *nodesOf) Node(number uint64) ([]byte, error) {
	data, found, err := n.m.readTree(keys.NodeKey(partition.Of(n.key), n.id, number), worthKeeping(number))
	if err == nil && !found {
		err = fmt.Errorf("%w: node %d of collection %d is missing", collection.ErrCorrupt, number, n.id)
	}
	if err != nil {
		return nil, err
	}
	return data, n.m.pauses.count(data)
}
