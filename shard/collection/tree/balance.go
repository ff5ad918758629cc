package tree

import "slices"

const (
	// entryBytes is the overhead that each entry adds to a node's size, besides its key and value. It accounts for
	// encoded lengths and node numbers. It also bounds how many tiny entries fit into a node.
	entryBytes = 8
	// minSplitEntries is the number of entries that a node needs before it may split, so that each half gets at least
	// two. Otherwise very long keys could lead to nodes with a single entry, and thus to a very deep tree.
	minSplitEntries = 4
)

func (e *entry) size() int { return entryBytes + len(e.key) + len(e.value) }

func (n *node) size() int {
	size := 0
	for i := range n.entries {
		size += n.entries[i].size()
	}
	return size
}

func (n *node) exceeds(bytes int) bool { return len(n.entries) >= minSplitEntries && n.size() > bytes }

// balanceRoot adds or removes levels after a change.
func (t *Tree) balanceRoot() {
	for t.root.inner && len(t.root.entries) < 2 {
		t.removeLevel()
	}
	if !t.root.inner && t.root.size() > t.limits.RootLeafBytes {
		for i := range t.root.entries {
			t.moveOut(&t.root.entries[i])
		}
	}
	for t.root.exceeds(t.rootLimit()) {
		t.addLevel()
	}
	// Mark the root as dirty even if only a node below it has changed, because Tree.Changed looks only at the root.
	t.root.dirty = true
}

func (t *Tree) rootLimit() int {
	if t.root.inner {
		return t.limits.NodeBytes
	}
	return t.limits.RootLeafBytes
}

func (t *Tree) removeLevel() {
	if len(t.root.entries) == 0 {
		t.root = &node{}
		return
	}
	only := &t.root.entries[0]
	t.root = t.child(only)
	t.free(only)
}

func (t *Tree) addLevel() {
	old := t.root
	old.stored = false
	old.dirty = true
	old.grewAt = inside
	t.root = &node{inner: true, entries: []entry{{number: t.newNumber(), count: old.count(), child: old}}}
	t.split(t.root, 0)
}

// split divides the parent's i-th child into two nodes if it is too large, and then does the same with both halves.
// The child must already be in memory.
func (t *Tree) split(parent *node, i int) {
	left := parent.entries[i].child
	if !left.exceeds(t.limits.NodeBytes) {
		return
	}
	middle := left.middle()
	right := &node{inner: left.inner, data: left.data, entries: slices.Clone(left.entries[middle:]), dirty: true}
	left.entries = left.entries[:middle]
	left.dirty = true
	if left.grewAt != inside && left.grewAt == sideOf(i, len(parent.entries)) {
		parent.grewAt = left.grewAt
	}
	left.grewAt = inside

	separator, long := right.entries[0].key, right.entries[0].long
	if right.inner {
		right.entries[0].setKey(nil, nil)
	} else {
		separator, long = separatorOf(&left.entries[middle-1], &right.entries[0])
	}
	parent.entries[i].setCount(left.count())
	parent.entries = slices.Insert(parent.entries, i+1, entry{key: separator, long: long, number: t.newNumber(), count: right.count(), child: right})
	parent.dirty = true
	t.split(parent, i+1)
	t.split(parent, i)
}

func sideOf(i, entries int) side {
	switch i {
	case entries - 1:
		return back
	case 0:
		return front
	}
	return inside
}

// middle returns the index at which to split a node. Normally each side gets half of the bytes.
//
// If the last insertion was at one end of the node, the split is near that end instead. This suits queues, which
// always insert at the same end. After an even split, the other node would get no more insertions and stay half
// empty.
func (n *node) middle() int {
	switch n.grewAt {
	case front:
		return minSplitEntries / 2
	case back:
		return len(n.entries) - minSplitEntries/2
	case inside:
	}
	i := 0
	for rest := n.size() / 2; rest > 0; i++ {
		rest -= n.entries[i].size()
	}
	return min(max(i, minSplitEntries/2), len(n.entries)-minSplitEntries/2)
}

// separatorOf returns a separator for two adjacent elements: the shortest prefix of the higher key that sorts after the
// lower key. In a list all keys are empty, and so is the result. If the keys differ only beyond what the leaf holds, the
// separator is a [longKey].
func separatorOf(low, high *entry) ([]byte, *longKey) {
	same := 0
	for same < len(low.key) && same < len(high.key) && low.key[same] == high.key[same] {
		same++
	}
	if (low.long != nil && same == len(low.key)) || (high.long != nil && same == len(high.key)) {
		return high.key[:same], &longKey{}
	}
	return high.key[:min(same+1, len(high.key))], nil
}

// join merges a child that is too small with a neighbour, and returns the child's index afterwards.
func (t *Tree) join(parent *node, i int) int {
	if len(parent.entries) < 2 || t.child(&parent.entries[i]).size() >= t.limits.NodeBytes/4 {
		return i
	}
	i = min(i, len(parent.entries)-2)
	first, second := &parent.entries[i], &parent.entries[i+1]
	left, right := t.child(first), t.child(second)
	if left.inner != right.inner {
		Abort(corrupt("nodes %d and %d are neighbours of different heights", first.number, second.number))
	}
	if right.inner {
		right.entries[0].setKey(second.key, second.long)
	}
	for j := range right.entries {
		right.entries[j].at = span{}
	}
	left.entries = append(left.entries, right.entries...)
	left.dirty = true
	first.setCount(first.count + second.count)
	t.free(second)
	parent.entries = slices.Delete(parent.entries, i+1, i+2)
	return i
}
