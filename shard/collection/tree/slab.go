package tree

import "sync"

// A slab holds the nodes of a few paths in a tree of any usual height.
const slabNodes, slabEntries = 16, 512

// slab is memory for one operation and what it decodes. Allocating that took a quarter of the time of
// an insertion into a large tree.
type slab struct {
	tree                   Tree
	nodes                  [slabNodes]node
	entries                [slabEntries]entry
	usedNodes, usedEntries int
}

var slabs = sync.Pool{New: func() any { return new(slab) }}

// newNode returns a node with zeroed entries, and room for the one that most writes insert. A nil slab allocates.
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

// Close lets other operations reuse the tree's memory. Only the bytes that its methods have returned
// stay valid.
func (t *Tree) Close() {
	s := t.slab
	clear(s.nodes[:s.usedNodes])
	clear(s.entries[:s.usedEntries])
	s.usedNodes, s.usedEntries = 0, 0
	s.tree = Tree{}
	slabs.Put(s)
}
