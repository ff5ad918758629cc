// Package tree is the B+tree in which a collection keeps its elements (C2). It imports nothing of
// the project.
//
// The bytes of nodes, and the points at which nodes split and join, belong to a feature level:
// replicas compare them (C5).
//
//	to change                               edit
//	lookups and walks                       read.go
//	insertions and removals                 write.go
//	the list of an operation's changes      splice.go
//	when nodes split and join               balance.go
//	the bytes of a node                     format.go
//	the size of a node's elements           measure.go
//	what a caller stores after an operation commit.go
package tree

import (
	"errors"
	"slices"
)

// Nodes reads the stored nodes of one tree. The bytes that it returns must never change.
type Nodes interface {
	Node(number uint64) ([]byte, error)
}

// Limits are the sizes of nodes, and the bounds of one operation.
type Limits struct {
	// NodeBytes is the size above which a node splits, provided that it has at least four entries. A node smaller
	// than a quarter of NodeBytes is merged with a neighbour.
	NodeBytes int
	// RootLeafBytes replaces NodeBytes while the root is the only leaf.
	RootLeafBytes int
	// InlineBytes is the size above which a value is stored in a node of its own. That happens only once the tree no
	// longer fits in its root.
	InlineBytes int
	// Reads bounds the nodes that one operation reads. Work bounds the operation's time and memory, as Tree.Work
	// measures them.
	Reads, Work int
}

var (
	// ErrTooMuch ends an operation that exceeds Limits.Reads or Limits.Work.
	ErrTooMuch = errors.New("the operation takes too much work")
	// ErrCorrupt is the error for stored bytes that no Tree can have written.
	ErrCorrupt = errors.New("corrupt collection")
)

// Tree is a stored tree as one operation sees and changes it. It is not safe for concurrent use.
//
// A tree maps ordered keys to values, and also finds an entry by its rank, because an inner node
// knows how many entries lie below each child. A list uses ranks alone: all its keys are empty.
// The root is part of the tree's state, which the caller stores, so a small tree has no nodes.
//
// An operation opens the state, calls the methods that it needs, and commits. Nodes are read on
// first use and changed in memory only, so an operation that fails has nothing to undo. A node
// keeps its number while it exists, and no number is used twice.
//
// The methods return no errors. A failed read ends the whole operation, which therefore runs
// inside Guard. The tree keeps the slices that it is given, and those that it returns are read-only.
type Tree struct {
	nodes  Nodes
	limits *Limits
	slab   *slab
	root   *node
	// numbered counts the nodes that the tree has ever had.
	numbered uint64

	reads, work    int
	freed, garbage []uint64

	tracks  bool
	splices []Splice
}

// node is a leaf, an inner node or a large value, decoded.
type node struct {
	inner   bool
	entries []entry
	data    []byte // the bytes from which the node was decoded
	value   []byte // the bytes of a large value; such a node has no entries
	stored  bool   // the node was read from Tree.nodes
	dirty   bool
	grewAt  side // where the last insertion went
}

// side says whether a position is at the front of a node, at the back, or inside.
type side uint8

const (
	inside side = iota
	front
	back
)

// entry is an element of a leaf, or a child of an inner node.
type entry struct {
	// In an inner node, the field key is a separator. It is at most the child's first key, and above all keys of the
	// preceding children. The first child has no key.
	key []byte
	// value is the element's value. Of a large value it holds only the beginning.
	value []byte
	// number is the node number of the child or of the large value, otherwise zero.
	number uint64
	// count is the number of elements below the child, or the length of the large value.
	count uint64
	// child is the node that the field number refers to, once that node is in memory.
	child *node
	// at locates the entry's encoding in node.data. It is zero for an entry that is new or changed.
	at span
}

type span struct{ from, to uint32 }

func (e *entry) setKey(key []byte) {
	e.key = key
	e.at = span{}
}

func (e *entry) setCount(count uint64) {
	e.count = count
	e.at = span{}
}

// Work is counted in bytes. With these weights, no unit of work takes much more than 20 ns, unless it waits for a
// disk. The weights decide which operations fail, so changing a weight needs a new feature level.
const (
	// entryWork is charged for each decoded entry that stays in memory, and is about the size of such an entry.
	entryWork = 72
	// lookupWork and changeWork are charged for each lookup or change, plus the length of its key. They cover one
	// descent through nodes that are already in memory.
	lookupWork = 32
	changeWork = 96
)

// Open starts an operation on the state that Commit has returned. An empty state is an empty tree. The caller should
// close the returned Tree.
func Open(state []byte, nodes Nodes, limits *Limits) (*Tree, error) {
	s := slabs.Get().(*slab)
	numbered, root, err := parseState(state, s)
	if err != nil {
		return nil, err
	}
	s.tree = Tree{nodes: nodes, limits: limits, slab: s, root: root, numbered: numbered}
	return &s.tree, nil
}

// aborted is the value of the panic that ends an operation.
type aborted struct{ err error }

// Guard runs an operation. It returns the operation's error, or the error that was passed to Abort.
func Guard(operation func() error) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case aborted:
			err = r.err
		default:
			panic(r)
		}
	}()
	return operation()
}

// Abort ends the operation that Guard is running.
func Abort(err error) { panic(aborted{err}) }

// Len is the number of entries.
func (t *Tree) Len() uint64 { return t.root.count() }

// HasNodes reports whether the tree has outgrown its root.
func (t *Tree) HasNodes() bool {
	return slices.ContainsFunc(t.root.entries, func(e entry) bool { return e.number != 0 })
}

// Work measures the operation so far: the bytes that it has read and decoded, and a weight for each
// lookup and change. It does not depend on what Nodes has cached.
func (t *Tree) Work() int { return t.work }

// child returns the child of an inner node's entry, and keeps it in memory.
func (t *Tree) child(e *entry) *node {
	if e.child == nil {
		e.child = t.decode(e)
		t.charge(entryWork * len(e.child.entries))
	}
	return e.child
}

func (t *Tree) decode(e *entry) *node {
	n, err := parseNode(t.read(e.number), t.slab)
	if err != nil {
		Abort(err)
	}
	if n.count() != e.count {
		Abort(corrupt("node %d has %d elements, and its parent says %d", e.number, n.count(), e.count))
	}
	n.stored = true
	return n
}

func (t *Tree) read(number uint64) []byte {
	t.reads++
	if t.reads > t.limits.Reads {
		Abort(ErrTooMuch)
	}
	data, err := t.nodes.Node(number)
	if err != nil {
		Abort(err)
	}
	t.charge(max(len(data), t.limits.NodeBytes)) // even a short node costs a full read
	return data
}

func (t *Tree) charge(work int) {
	t.work += work
	if t.work > t.limits.Work {
		Abort(ErrTooMuch)
	}
}

// count is the number of elements in and below the node.
func (n *node) count() uint64 {
	if !n.inner {
		return uint64(len(n.entries))
	}
	sum := uint64(0)
	for i := range n.entries {
		sum += n.entries[i].count
	}
	return sum
}
