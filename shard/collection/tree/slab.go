package tree

import "sync"

// These are the capacities of a slab. They are enough for a few root-to-leaf paths in a tree of usual height.
const slabNodes, slabEntries = 16, 512

// slab is reusable memory for one operation's Tree and the nodes that it decodes. Without it, allocation takes a
// quarter of the time of an insertion into a large tree.
type slab struct {
	tree                   Tree
	nodes                  [slabNodes]node
	entries                [slabEntries]entry
	usedNodes, usedEntries int
}

var slabs = sync.Pool{New: func() any { return new(slab) }}

// newNode returns a node with the given number of zeroed entries. It has capacity for one more, because most writes
// insert one entry. If s is nil or full, the node is allocated on the heap.
func (s *slab) newNode(entries int) *node {
	if s == nil || s.usedNodes == slabNodes || entries >= slabEntries-s.usedEntries {
		return &node{entries: make([]entry, entries, entries+1)}
	}
	n, start := &s.nodes[s.usedNodes], s.usedEntries
	s.usedNodes++
	s.usedEntries += entries + 1
	n.entries = s.entries[start : start+entries : s.usedEntries]
	return n
}

// Close releases the tree's memory for reuse. The tree must not be used afterwards, but the byte slices that its
// methods have returned stay valid.
func (t *Tree) Close() {
	s := t.slab
	clear(s.nodes[:s.usedNodes])
	clear(s.entries[:s.usedEntries])
	s.usedNodes, s.usedEntries = 0, 0
	s.tree = Tree{}
	slabs.Put(s)
}
