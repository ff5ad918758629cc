package tree

import (
	"iter"
	"sort"
)

// Entry is a key with its value.
type Entry struct {
	tree *Tree
	held entry
}

// A large value is stored in a separate node, to which a leaf points. The leaf keeps a copy of the value's first
// prefixBytes bytes.
const prefixBytes = 16

// Value returns the entry's value. For a large value it has to read a separate node.
func (e Entry) Value() []byte {
	switch {
	case e.held.number == 0:
		return e.held.value
	case e.held.child != nil:
		return e.held.child.value
	}
	value := e.tree.read(e.held.number)
	if uint64(len(value)) != e.held.count {
		Abort(corrupt("value %d has %d bytes, and its leaf says %d", e.held.number, len(value), e.held.count))
	}
	return value
}

// Size returns the length of the value, without reading a node.
func (e Entry) Size() int {
	if e.held.number == 0 {
		return len(e.held.value)
	}
	return int(e.held.count)
}

// Prefix returns the beginning of the value, without reading from storage. That is the whole value if it is stored in
// the leaf, and otherwise its first 16 bytes.
func (e Entry) Prefix() []byte { return e.held.value }

func (t *Tree) export(e *entry) Entry { return Entry{tree: t, held: *e} }

// Get returns the entry of a key.
func (t *Tree) Get(key []byte) (Entry, bool) {
	t.charge(lookupWork + len(key))
	n := t.root
	for n.inner {
		n = t.child(&n.entries[t.childOfKey(n, key)])
	}
	i, found := t.search(n, key)
	if !found {
		return Entry{}, false
	}
	return t.export(&n.entries[i]), true
}

// Rank returns how many entries sort before a key, and whether the key itself is in the tree.
func (t *Tree) Rank(key []byte) (rank uint64, found bool) {
	t.charge(lookupWork + len(key))
	return t.rank(key)
}

func (t *Tree) rank(key []byte) (rank uint64, found bool) {
	n := t.root
	for n.inner {
		i := t.childOfKey(n, key)
		for j := range i {
			rank += n.entries[j].count
		}
		n = t.child(&n.entries[i])
	}
	i, found := t.search(n, key)
	return rank + uint64(i), found
}

// At returns the entry at the given rank. The rank must be below Len.
func (t *Tree) At(rank uint64) Entry {
	t.charge(lookupWork)
	n := t.root
	for n.inner {
		var i int
		i, rank = n.childOfRank(rank)
		n = t.child(&n.entries[i])
	}
	return t.export(&n.entries[rank])
}

// Ascend yields the entries with ranks in [from, to). The tree must not change during the loop.
func (t *Tree) Ascend(from, to uint64) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		w := walk{tree: t, from: from, to: to}
		w.forward(t.root, 0, yield)
	}
}

// Descend yields the same entries as Ascend, the last one first.
func (t *Tree) Descend(from, to uint64) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		w := walk{tree: t, from: from, to: to}
		w.backward(t.root, t.Len(), yield)
	}
}

// walk is the state of one iteration over the tree's entries at the positions [from, to).
type walk struct {
	tree     *Tree
	from, to uint64
	// begun is set once the walk has reached its first entry. Until then, the walk keeps each node that it loads in
	// memory, because a pop goes on to remove that entry. Nodes loaded later are not kept.
	begun bool
}

// forward visits the requested elements under n in ascending order. "start" is the position of n's first element in
// the whole tree. The result is false once the whole walk is over.
func (w *walk) forward(n *node, start uint64, yield func(Entry) bool) bool {
	for i := range n.entries {
		e := &n.entries[i]
		end := start + n.elementsOf(e)
		switch {
		case start >= w.to:
			return false
		case end <= w.from:
		case n.inner:
			if !w.forward(w.child(e), start, yield) {
				return false
			}
		case !w.yield(e, yield):
			return false
		}
		start = end
	}
	return true
}

// backward visits the requested elements under n in descending order. "end" is the position in the whole tree just
// after n's last element.
func (w *walk) backward(n *node, end uint64, yield func(Entry) bool) bool {
	for i := len(n.entries) - 1; i >= 0; i-- {
		e := &n.entries[i]
		start := end - n.elementsOf(e)
		switch {
		case end <= w.from:
			return false
		case start >= w.to:
		case n.inner:
			if !w.backward(w.child(e), end, yield) {
				return false
			}
		case !w.yield(e, yield):
			return false
		}
		end = start
	}
	return true
}

func (w *walk) child(e *entry) *node {
	if w.begun && e.child == nil {
		return w.tree.decode(e)
	}
	return w.tree.child(e)
}

func (w *walk) yield(e *entry, yield func(Entry) bool) bool {
	w.begun = true
	return yield(w.tree.export(e))
}

func (n *node) elementsOf(e *entry) uint64 {
	if n.inner {
		return e.count
	}
	return 1
}

// search returns the index of the leaf's first entry with a key >= the given key, and whether the two keys are equal.
func (t *Tree) search(n *node, key []byte) (int, bool) {
	return sort.Find(len(n.entries), func(i int) int { return t.compare(key, n, i) })
}

func (t *Tree) childOfKey(n *node, key []byte) int {
	return sort.Search(len(n.entries)-1, func(i int) bool { return t.compare(key, n, i+1) < 0 })
}

// childOfRank finds the child of n that holds an element. "rank" is the element's position in n's subtree. The
// results are the child's index, and the element's position in the child's subtree. A rank past the end selects the
// last child.
func (n *node) childOfRank(rank uint64) (int, uint64) {
	i := 0
	for i < len(n.entries)-1 && rank >= n.entries[i].count {
		rank -= n.entries[i].count
		i++
	}
	return i, rank
}
