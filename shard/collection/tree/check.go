package tree

import "bytes"

// Check looks for corruption in a tree, such as uneven depth, wrong element counts or unsorted keys. It panics
// through Abort if it finds any. The callback gets the number of each node. Call Check only on a tree that is
// unchanged since Open.
func (t *Tree) Check(visit func(number uint64)) {
	c := checker{tree: t, visit: visit, leafDepth: -1}
	c.node(t.root, 0)
}

type checker struct {
	tree      *Tree
	visit     func(number uint64)
	leafDepth int
	// last is the key that the checker visited most recently. lastSeparates is true if that key is a separator in an
	// inner node, and false if it is in a leaf.
	last          []byte
	lastSeparates bool
}

func (c *checker) node(n *node, depth int) {
	if !n.inner {
		c.leaf(n, depth)
		return
	}
	for i := range n.entries {
		e := &n.entries[i]
		// Keys that begin with a long separator may lie on both sides of it.
		if i > 0 && (e.long == nil || !bytes.HasPrefix(c.last, e.key)) {
			c.order(e.key, true)
		}
		c.number(e.number)
		c.node(c.tree.decode(e), depth+1)
	}
}

func (c *checker) leaf(n *node, depth int) {
	if c.leafDepth >= 0 && depth != c.leafDepth {
		Abort(corrupt("leaves are at the depths %d and %d", c.leafDepth, depth))
	}
	c.leafDepth = depth
	for i := range n.entries {
		e := &n.entries[i]
		c.order(c.tree.keyOf(e), false)
		if e.long != nil {
			c.number(e.long.number)
		}
		if e.number == 0 {
			continue
		}
		c.number(e.number)
		if !bytes.HasPrefix(c.tree.export(e).Value(), e.value) {
			Abort(corrupt("value %d does not begin as its leaf says", e.number))
		}
	}
}

func (c *checker) number(number uint64) {
	if number&detachedBit == 0 && number>>1 > c.tree.numbered {
		Abort(corrupt("node %d has a number that the tree has not given yet", number))
	}
	c.visit(number)
}

// order checks that a key is greater than the previously visited key of the B+tree. The two may be equal in two
// cases:
//   - The previous key was a separator in an inner node.
//   - Both are empty, as all keys of a Redis list are.
func (c *checker) order(key []byte, separates bool) {
	order := bytes.Compare(key, c.last)
	if order < 0 || (order == 0 && len(key) > 0 && !c.lastSeparates) {
		Abort(corrupt("key %.200q follows %.200q", key, c.last))
	}
	c.last = key
	c.lastSeparates = separates
}
