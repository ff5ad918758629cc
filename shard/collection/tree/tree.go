// Package tree is the B+tree in which a collection keeps its elements (C2). It imports nothing of the project.
//
// Replicas compare their stored bytes, so they must all build the same nodes. Changing how nodes are encoded, or when
// they split and join, therefore needs a new feature level (C5).
//
//	to change                               edit
//	lookups and walks                       read.go
//	insertions and removals                 write.go
//	keys that are too long for a leaf       longkey.go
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

// Limits sets how large a tree's nodes may grow, and how much work one operation on the tree may do.
type Limits struct {
	// NodeBytes is the size above which a node splits, provided that it has at least four entries. A node smaller
	// than a quarter of NodeBytes is merged with a neighbour.
	NodeBytes int
	// RootLeafBytes is the size above which the root splits while it is still a leaf. It applies instead of
	// NodeBytes.
	RootLeafBytes int
	// InlineBytes is the largest value that is stored inside a leaf. A larger value gets a node of its own, unless
	// the whole tree still fits in its root.
	InlineBytes int
	// Reads limits how many nodes one operation may read. Work limits the operation's cost (Tree.Work), and thus the
	// time and memory that the operation takes.
	Reads, Work int
}

var (
	// ErrTooMuch ends an operation that exceeds Limits.Reads or Limits.Work.
	ErrTooMuch = errors.New("the operation takes too much work")
	// ErrCorrupt is the error for stored bytes that no Tree can have written.
	ErrCorrupt = errors.New("corrupt collection")
)

// Tree is a stored B+tree, opened for one operation. It is not safe for concurrent use.
//
// An entry can be found by its key, or by its rank (position). To support ranks, inner nodes count the entries under
// each child. A Redis list uses only ranks, and all its keys are empty.
//
// An operation calls Open, works on the tree, and calls Commit. Nodes are read on first use and changed only in
// memory, so a failed operation has nothing to undo. Commit returns the encoded root for the caller to store. Every
// other node is stored separately, under a number that is never reused.
//
// The methods panic if a read fails. Run the operation inside Guard, which turns the panic into an error.
//
// Do not modify slices that you have passed to the tree or received from it.
type Tree struct {
	nodes  Nodes
	limits *Limits
	slab   *slab
	root   *node
	// numbered counts the nodes that the tree has ever had.
	numbered uint64

	reads, work    int
	freed, garbage []uint64

	inlineKeyBytes int // zero means no limit

	tracks  bool
	splices []Splice
}

// node is a decoded tree node. It is a leaf, an inner node, or a node that holds a single value too large for a leaf.
type node struct {
	inner   bool
	entries []entry
	data    []byte // the bytes from which the node was decoded
	value   []byte // Some nodes hold one large value and no entries. The field "value" is set only in those nodes.
	stored  bool   // the node was read from storage, not created by this operation
	dirty   bool
	// grewAt says whether the last insertion was at the node's front, at its back, or in between. It helps to choose
	// where to split the node.
	grewAt side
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
	// key is the element's key if the entry is in a leaf. In an inner node, it is a separator: this child's keys are
	// >= key, and the preceding children's keys are < key. The first child needs no separator.
	key []byte
	// long is set if the field "key" is only a prefix.
	long *longKey
	// value is the element's value. For a large value that is stored in a separate node, this field holds only the
	// first bytes.
	value []byte
	// number identifies the node to which the entry points: a child, or a separate node that holds the entry's large
	// value. It is zero if the entry points to no node.
	number uint64
	// The meaning of "count" depends on the node that holds this entry:
	//   - In an inner node, it is the number of elements in the child's subtree.
	//   - In a leaf, it is the full length of a large value that is stored in a separate node.
	count uint64
	// child is the node that entry.number identifies. It is nil until that node is in memory.
	child *node
	// at is the entry's byte range in node.data. It is zero for an entry that is new or changed.
	at span
}

type span struct{ from, to uint32 }

func (e *entry) setKey(key []byte, long *longKey) {
	e.key, e.long = key, long
	e.at = span{}
}

func (e *entry) setCount(count uint64) {
	e.count = count
	e.at = span{}
}

// These weights go into the cost of an operation (Tree.Work). The unit of cost is one byte, and stands for up to
// about 20 ns, not counting disk waits.
//
// An operation fails if it costs too much. Replicas with different weights would diverge, so changing a weight needs
// a new feature level.
const (
	// entryWork is the cost of keeping one decoded entry in memory. It is about the entry's size in bytes, and is added
	// to Tree.Work.
	entryWork = 72
	// lookupWork and changeWork are the fixed costs of one lookup and of one change, which are added to Tree.Work.
	// They stand for a walk from the root to a leaf in memory. The key's length and any reads of nodes are charged
	// separately.
	lookupWork = 32
	changeWork = 96
)

// Open decodes a tree for one operation. Pass the encoded state that an earlier Commit has returned, or no bytes for
// an empty tree. The caller should close the returned Tree.
func Open(state []byte, nodes Nodes, limits *Limits) (*Tree, error) {
	s := slabs.Get().(*slab)
	numbered, root, err := parseState(state, s)
	if err != nil {
		return nil, err
	}
	s.tree = Tree{nodes: nodes, limits: limits, slab: s, root: root, numbered: numbered}
	return &s.tree, nil
}

// aborted is the panic value that carries an error from Abort to Guard.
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

// Abort ends the current operation with a panic. The enclosing call of Guard recovers from the panic and returns err.
func Abort(err error) { panic(aborted{err}) }

// Len is the number of entries.
func (t *Tree) Len() uint64 { return t.root.count() }

// HasNodes reports whether the tree has any node besides its root.
func (t *Tree) HasNodes() bool {
	return slices.ContainsFunc(t.root.entries, func(e entry) bool { return e.number != 0 || e.long != nil })
}

// Work returns the cost of the operation so far: the bytes that it has read and decoded, plus a charge for each
// lookup and change. A node costs the same whether or not it came from a cache.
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
	t.charge(max(len(data), t.limits.NodeBytes)) // charge at least the cost of reading a full node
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
