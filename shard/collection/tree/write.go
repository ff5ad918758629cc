package tree

import "slices"

// Put sets the value of a key, and reports whether the key already existed.
func (t *Tree) Put(key, value []byte) (replaced bool) {
	return !t.store(place{byKey: true, key: key}, value)
}

// Detached is a value whose node was stored before its entry exists.
type Detached struct {
	// Number is a result of DetachedNumber.
	Number uint64
	Size   int
	// Prefix is the start of the value. If Number is zero, it is the whole value.
	Prefix []byte
}

// Detach prepares a value for [Tree.PutDetached]. The caller must store it as a node, unless the result has no number.
func Detach(value []byte, number func() uint64) Detached {
	if len(value) <= prefixBytes {
		return Detached{Prefix: value}
	}
	return Detached{Number: number(), Size: len(value), Prefix: value[:prefixBytes]}
}

// DetachedNumber turns a serial below 2^61 into the number of a value, which differs from all that a tree gives.
func DetachedNumber(serial uint64) uint64 { return detachedBit | serial<<1 | valueBit }

// PutDetached is like Put, but neither reads nor writes the value's node.
func (t *Tree) PutDetached(key []byte, value Detached) {
	t.numbered = max(t.numbered, 1) // see RootOf
	t.store(place{byKey: true, key: key, number: value.Number, size: uint64(value.Size)}, value.Prefix)
}

// InsertAt inserts an entry with the given value and an empty key. The rank is the new entry's position, and must be
// at most Len.
func (t *Tree) InsertAt(rank uint64, value []byte) {
	t.store(place{rank: rank, insert: true}, value)
}

// SetAt replaces the value of the entry at the given rank, which must be below Len.
func (t *Tree) SetAt(rank uint64, value []byte) {
	t.store(place{rank: rank}, value)
}

// place says where a value is written.
type place struct {
	byKey  bool
	key    []byte
	rank   uint64
	insert bool // insert a new entry at the rank, instead of replacing a value
	// number and size are those of a [Detached] value.
	number, size uint64
}

func (t *Tree) store(at place, value []byte) (inserted bool) {
	t.charge(changeWork + len(at.key))
	if t.tracks {
		t.noteStore(at)
	}
	inserted = t.write(t.root, at, value)
	t.balanceRoot()
	return inserted
}

// write stores a value in or below a node, and reports whether that has added an entry. It may leave
// the node too large.
func (t *Tree) write(n *node, at place, value []byte) (inserted bool) {
	if !n.inner {
		return t.writeLeaf(n, at, value)
	}
	var i int
	if at.byKey {
		i = t.childOfKey(n, at.key)
	} else {
		i, at.rank = n.childOfRank(at.rank)
	}
	inserted = t.write(t.child(&n.entries[i]), at, value)
	if inserted {
		n.entries[i].setCount(n.entries[i].count + 1)
		n.dirty = true
	}
	t.split(n, i)
	return inserted
}

func (t *Tree) writeLeaf(n *node, at place, value []byte) (inserted bool) {
	i, exists := int(at.rank), !at.insert
	if at.byKey {
		i, exists = t.search(n, at.key)
	}
	if !exists {
		n.entries = slices.Insert(n.entries, i, t.newElement(at.key))
		n.grewAt = sideOf(i, len(n.entries))
	}
	e := &n.entries[i]
	t.dropValue(e)
	*e = entry{key: e.key, long: e.long, value: value, number: at.number, count: at.size}
	if t.numbered > 0 {
		t.moveOut(e)
	}
	n.dirty = true
	return !exists
}

// moveOut gives a large value a node of its own.
func (t *Tree) moveOut(e *entry) {
	if e.number != 0 || len(e.value) <= max(t.limits.InlineBytes, prefixBytes) {
		return
	}
	e.number = t.newNumber() | valueBit
	e.setCount(uint64(len(e.value)))
	e.child = &node{value: e.value, dirty: true}
	e.value = e.value[:prefixBytes]
}

func (t *Tree) newNumber() uint64 {
	t.numbered++
	return t.numbered << 1
}

// Delete removes the entry of a key, and reports whether there was one.
func (t *Tree) Delete(key []byte) bool {
	rank, found := t.Rank(key)
	if found {
		t.Remove(rank, rank+1)
	}
	if found && t.tracks {
		t.splices[len(t.splices)-1].Key = key
	}
	return found
}

// Remove removes the entries with ranks in [from, to). It reads only the nodes at the two ends of the range and their
// neighbours. The subtrees in between are listed in Changes.Garbage, to be deleted later.
func (t *Tree) Remove(from, to uint64) {
	to = min(to, t.Len())
	if from >= to {
		return
	}
	t.charge(changeWork)
	if t.tracks {
		t.splices = append(t.splices, Splice{At: from, Removed: to - from})
	}
	t.remove(t.root, from, to)
	t.balanceRoot()
}

// remove deletes the elements at the positions [from, to) of the subtree under n. It does not rebalance n itself, so
// the caller may have to merge or split n.
func (t *Tree) remove(n *node, from, to uint64) {
	n.dirty = true
	if !n.inner {
		for i := from; i < to; i++ {
			t.dropElement(&n.entries[i])
		}
		n.entries = slices.Delete(n.entries, int(from), int(to))
		return
	}
	shrunk := make([]int, 0, 2) // the indexes of the children at the two ends of the removed range
	next, offset := n.childOfRank(from)
	kept := n.entries[:next]
	for start := from - offset; start < to; next++ {
		e := n.entries[next]
		end := start + e.count
		low, high := max(from, start), min(to, end)
		if high-low == e.count {
			t.dropChild(&e)
		} else {
			t.remove(t.child(&e), low-start, high-start)
			e.setCount(e.count - (high - low))
			shrunk = append(shrunk, len(kept))
			kept = append(kept, e)
		}
		start = end
	}
	n.entries = slices.Delete(n.entries, len(kept), next)
	if len(n.entries) > 0 {
		n.entries[0].setKey(nil, nil)
	}
	// Go backwards, because balancing a child shifts the indexes of the children after it.
	for _, i := range slices.Backward(shrunk) {
		t.split(n, t.join(n, i))
	}
}

// dropChild schedules the deletion of a child node and of all nodes below it.
//
// If the child is not in memory, dropChild just adds its number to t.garbage. A later cleanup reads the child from
// storage to find the nodes below it.
//
// If the child is in memory, it may have been changed, so the cleanup could not trust the stored copy. dropChild then
// marks this one node as deleted, and recurses into its children.
func (t *Tree) dropChild(e *entry) {
	if e.child == nil {
		t.garbage = append(t.garbage, e.number)
		return
	}
	t.free(e)
	for i := range e.child.entries {
		if e.child.inner {
			t.dropChild(&e.child.entries[i])
		} else {
			t.dropElement(&e.child.entries[i])
		}
	}
}

func (t *Tree) dropElement(e *entry) {
	if e.long != nil && !e.long.created {
		t.freed = append(t.freed, e.long.number)
	}
	t.dropValue(e)
}

func (t *Tree) dropValue(e *entry) {
	if e.number != 0 {
		t.free(e)
	}
}

// free lists one node for deletion. It skips a node that this operation has created, because that node was never
// stored.
func (t *Tree) free(e *entry) {
	if e.child == nil || e.child.stored {
		t.freed = append(t.freed, e.number)
	}
}
