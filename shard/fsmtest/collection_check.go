package fsmtest

import (
	"bytes"
	"fmt"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// CheckCollections checks the invariants of all collections in a replica's space. It loads the whole space into
// memory.
//
// A large collection is stored as a tree of nodes. The root is called the head, and is the record under the user key.
// After every batch, the following must hold:
//
//   - No node is missing. Each node is reachable from exactly one head, one draft (C45), or one list of garbage (C8).
//   - Every collection passes collection.Check.
//   - No node has a higher version than its head (C7), and no two collections share an ID (C1).
//   - If the space has any node, the flag keys.HadNodes is set (C9).
func CheckCollections(space engine.FixedView) error {
	c, err := readCollections(space)
	if err != nil {
		return err
	}
	if len(c.nodes) > 0 && !c.hadNodes {
		return fmt.Errorf("the space has %d nodes, and does not say that it has had any", len(c.nodes))
	}
	for i := range c.heads {
		if err := c.checkHead(&c.heads[i]); err != nil {
			return fmt.Errorf("the %s under %q: %w", c.heads[i].Type, c.heads[i].key, err)
		}
	}
	for i := range c.garbage {
		if err := c.checkGarbage(&c.garbage[i]); err != nil {
			return fmt.Errorf("the garbage %x: %w", c.garbage[i].key, err)
		}
	}
	for _, key := range c.order {
		if !c.nodes[key].reached {
			return fmt.Errorf("no head or garbage leads to the node %x", key)
		}
	}
	return nil
}

// collections holds the records of all collections in a space.
type collections struct {
	heads   []storedHead
	garbage []storedGarbage
	nodes   map[keys.TreeKey]*storedNode
	// order lists the keys of the map "nodes" in a fixed order, so that a check reports the same error in each run.
	order    []keys.TreeKey
	sums     []keys.TreeKey // the keys of the records that hold collections' sizes, which CheckCounters verifies
	owners   map[owner]bool // the collections that have been checked so far
	hadNodes bool
}

type storedHead struct {
	key []byte
	keys.Record
}

type storedGarbage struct {
	key keys.TreeKey
	keys.GarbageList
}

type storedNode struct {
	version uint64
	data    []byte
	reached bool
}

type owner struct {
	hash partition.Hash
	id   uint64
}

func readCollections(space engine.FixedView) (*collections, error) {
	it, err := space.Iterate(nil, nil)
	if err != nil {
		return nil, err
	}
	defer it.Close()
	c := &collections{nodes: map[keys.TreeKey]*storedNode{}, owners: map[owner]bool{}}
	for ok := it.First(); ok; ok = it.Next() {
		if err := c.add(it.Key(), it.Value()); err != nil {
			return nil, fmt.Errorf("the record %q: %w", it.Key(), err)
		}
	}
	return c, it.Err()
}

func (c *collections) add(key, value []byte) error {
	treeKey, inTree := keys.ParseTreeKey(key)
	switch {
	case keys.Data.Has(key):
		record, err := keys.ParseRecord(value)
		if record.IsHead() {
			record.Value = bytes.Clone(record.Value)
			c.heads = append(c.heads, storedHead{bytes.Clone(keys.UserKey(key)), record})
		}
		return err
	case keys.IsDraftKey(key):
		return c.addDraft(key, value)
	case inTree && treeKey.IsNodeSum():
		c.sums = append(c.sums, treeKey)
		return nil
	case inTree && keys.Nodes.Has(key):
		version, data, err := keys.ParseNode(value)
		c.nodes[treeKey] = &storedNode{version: version, data: bytes.Clone(data)}
		c.order = append(c.order, treeKey)
		return err
	case inTree:
		list, err := keys.ParseGarbage(value)
		c.garbage = append(c.garbage, storedGarbage{treeKey, list})
		return err
	}
	c.hadNodes = c.hadNodes || bytes.Equal(key, keys.HadNodes)
	return nil
}

// addDraft lists the nodes of a draft like garbage, for which the same must hold.
func (c *collections) addDraft(key, value []byte) error {
	draft, err := keys.ParseDraft(key, value)
	if err != nil {
		return err
	}
	hash, _, _ := keys.ParsePieceKey(key)
	children, err := draft.Children()
	c.garbage = append(c.garbage, storedGarbage{keys.GarbageKey(0, hash, draft.Owner), keys.GarbageList{Numbers: children}})
	return err
}

func (c *collections) checkHead(h *storedHead) error {
	of, created := owner{partition.Of(h.key), h.Collection}, h.Collection
	if collection.IsDraftID(h.Collection) {
		created = 0 // Its nodes are older than its first head.
	}
	if c.owners[of] || h.Collection == 0 || created > h.Version {
		return fmt.Errorf("it has the ID %d at version %d, which is not its own", h.Collection, h.Version)
	}
	c.owners[of] = true
	var numbers []uint64
	stored := collection.Stored{Exists: true, Type: h.Type, Body: h.Value, Nodes: ownedNodes{c, of}}
	if err := collection.Check(stored, func(number uint64) { numbers = append(numbers, number) }); err != nil {
		return err
	}
	for _, number := range numbers {
		node, err := c.reach(of, number)
		if err != nil {
			return err
		}
		if node.version > h.Version || node.version < created {
			return fmt.Errorf("node %d has version %d, and the head has the ID %d and version %d", number, node.version, h.Collection, h.Version)
		}
	}
	return nil
}

func (c *collections) checkGarbage(g *storedGarbage) error {
	hash, id := g.key.Owner()
	for numbers := g.Numbers; len(numbers) > 0; numbers = numbers[1:] {
		node, err := c.reach(owner{hash, id}, numbers[0])
		if err != nil {
			return err
		}
		if tree.IsValue(numbers[0]) {
			continue
		}
		children, err := tree.Children(node.data)
		if err != nil {
			return err
		}
		numbers = append(numbers, children...)
	}
	return nil
}

// reach visits a node of the tree in which a large collection is stored. It fails if the node is missing, or was
// visited before.
func (c *collections) reach(of owner, number uint64) (*storedNode, error) {
	node := c.nodes[keys.NodeKey(of.hash, of.id, number)]
	switch {
	case node == nil:
		return nil, fmt.Errorf("node %d is missing", number)
	case node.reached:
		return nil, fmt.Errorf("node %d is reachable twice", number)
	}
	node.reached = true
	return node, nil
}

// ownedNodes gives access to the nodes of the tree in which one large collection is stored.
type ownedNodes struct {
	all *collections
	of  owner
}

func (n ownedNodes) Node(number uint64) ([]byte, error) {
	node := n.all.nodes[keys.NodeKey(n.of.hash, n.of.id, number)]
	if node == nil {
		return nil, fmt.Errorf("node %d is missing", number)
	}
	return node.data, nil
}
