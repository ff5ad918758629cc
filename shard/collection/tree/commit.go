package tree

import "encoding/binary"

// Node is a node to store.
type Node struct {
	Number uint64
	Data   []byte
}

// Changes lists the nodes that an operation has written or removed. No node is listed twice.
type Changes struct {
	Written []Node
	// Freed lists single nodes to delete, without their children. Each child has either moved to another node, or is
	// itself listed in Freed or Garbage.
	Freed []uint64
	// Garbage lists the roots of subtrees that have become unreachable.
	Garbage []uint64
}

// Changed reports whether the operation has written or removed an entry.
func (t *Tree) Changed() bool { return t.root.dirty }

// Renumber gives each changed leaf or inner node a new number, and frees the old one. A number then means the same node
// before and after the operation, so a reader of the old root may miss a node, but never gets a wrong one.
func (t *Tree) Renumber() { t.renumberBelow(t.root) }

func (t *Tree) renumberBelow(parent *node) {
	for i := range parent.entries {
		e := &parent.entries[i]
		if !parent.inner || e.child == nil {
			continue
		}
		t.renumberBelow(e.child)
		if e.child.dirty && e.child.stored {
			t.free(e)
			e.number, e.at = t.newNumber(), span{}
			parent.dirty = true
		}
	}
}

// Commit ends the operation, and returns what the caller must store. The first result is a new slice with the given
// prefix, followed by the tree's encoded state for the next Open. The second result lists the changed nodes.
func (t *Tree) Commit(prefix []byte) ([]byte, Changes) {
	state := make([]byte, 0, len(prefix)+binary.MaxVarintLen64+t.root.encodedSize())
	state = append(state, prefix...)
	state = binary.AppendUvarint(state, t.numbered)
	state = appendNode(state, t.root)
	return state, Changes{Written: appendDirty(nil, t.root), Freed: t.freed, Garbage: t.garbage}
}

// appendDirty appends the changed nodes below a node.
func appendDirty(written []Node, parent *node) []Node {
	for i := range parent.entries {
		e := &parent.entries[i]
		if e.long != nil && e.long.created {
			written = append(written, Node{e.long.number, e.long.whole})
		}
		if e.child == nil {
			continue
		}
		written = appendDirty(written, e.child)
		switch {
		case !e.child.dirty:
		case IsValue(e.number):
			written = append(written, Node{e.number, e.child.value})
		default:
			written = append(written, Node{e.number, appendNode(make([]byte, 0, e.child.encodedSize()), e.child)})
		}
	}
	return written
}

// valueBit is a flag in a node's number (its ID). It marks a node that holds just one value or key, which is too large
// for a leaf.
const valueBit = 1

// detachedBit is a flag in the number of a [Detached] value.
const detachedBit = 1 << 62

// IsValue reports whether the node with this number holds a large value or a long key. Such a node has no children, so
// it can be deleted without being read.
func IsValue(number uint64) bool { return number&valueBit != 0 }

// Children returns the numbers of the nodes to which an encoded leaf or inner node points. Do not call it for a node
// that holds only a large value (see IsValue).
func Children(data []byte) ([]uint64, error) {
	n, err := parseNode(data, nil)
	if err != nil {
		return nil, err
	}
	return n.children(), nil
}

// Children returns the numbers of the nodes to which the root points.
func (t *Tree) Children() []uint64 { return t.root.children() }

func (n *node) children() []uint64 {
	var numbers []uint64
	for i := range n.entries {
		if long := n.entries[i].long; long != nil && !n.inner {
			numbers = append(numbers, long.number)
		}
		if number := n.entries[i].number; number != 0 {
			numbers = append(numbers, number)
		}
	}
	return numbers
}
