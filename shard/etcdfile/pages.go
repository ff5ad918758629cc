package etcdfile

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"io"
	"math"

	"github.com/miruvor/miruvor/shard/etcd"
)

// This is version 2 of bbolt's format, as little-endian machines store it. A node of a B+ tree takes one or more pages. It
// has a header, an element of fixed size for each key, and then the keys and values.
const (
	boltMagic, boltVersion = 0xed0cdaed, 2
	pageBytes              = 4096
	headerBytes            = 16
	elementBytes           = 16

	branchNode, leafNode, metaNode = 1, 2, 4
	// bucketElement marks a leaf's element whose value names the root of a bucket.
	bucketElement = 1
	// With noFreeList, bbolt takes each page that no tree has for a free one.
	noFreeList = math.MaxUint64
	// fixedPages counts the two pages of metadata, and the list of buckets.
	fixedPages = 3
)

const (
	// A leaf ends once it has leafBytes. It wastes less than a page, so the file is at most a sixteenth larger than its
	// contents. bbolt splits such a leaf when it first changes it.
	leafBytes = 16 * pageBytes
	// A branch with fanOut children fits one page.
	fanOut = 100
)

var order = binary.LittleEndian

// pageWriter writes a database in order. The first pages must give the number of all pages and the place of the list of
// buckets, before any tree is built. So the number is an upper bound, the list takes the last page, and the pages that
// the trees leave are free.
type pageWriter struct {
	out         io.Writer
	next, pages int64
	// err is the first failure, after which nothing is written.
	err   error
	zeros [pageBytes]byte
}

func newPageWriter(out io.Writer, pages int64) *pageWriter {
	w := &pageWriter{out: out, pages: pages}
	for transaction := range uint64(2) {
		var meta []byte
		for _, field := range [...]uint32{boltMagic, boltVersion, pageBytes, 0} {
			meta = order.AppendUint32(meta, field)
		}
		for _, field := range [...]uint64{uint64(pages - 1), 0, noFreeList, uint64(pages), transaction} {
			meta = order.AppendUint64(meta, field)
		}
		sum := fnv.New64a()
		sum.Write(meta)
		w.writeNode(metaNode, 0, order.AppendUint64(meta, sum.Sum64()))
	}
	return w
}

// mostPages bounds the pages of a tree whose leaves have so many bytes of elements, keys and values.
func mostPages(bytes int64) int64 {
	nodes := bytes/leafBytes + 1
	pages := (bytes+nodes*headerBytes)/pageBytes + nodes
	for nodes > 1 {
		nodes = nodes/(fanOut-1) + 1
		pages += nodes
	}
	return pages
}

// element is a key of a node. It has a value in a leaf, and the page of a child in a branch.
type element struct {
	key, value []byte
	child      int64
	flags      uint32
}

// writeElements writes a leaf or a branch, and returns its first page.
func (w *pageWriter) writeElements(kind uint16, elements []element) int64 {
	parts := make([][]byte, 1, 1+2*len(elements))
	table := make([]byte, 0, len(elements)*elementBytes)
	at := cap(table)
	for _, e := range elements {
		distance, keyBytes := uint32(at-len(table)), uint32(len(e.key))
		if kind == leafNode {
			for _, field := range [...]uint32{e.flags, distance, keyBytes, uint32(len(e.value))} {
				table = order.AppendUint32(table, field)
			}
		} else {
			table = order.AppendUint64(order.AppendUint32(order.AppendUint32(table, distance), keyBytes), uint64(e.child))
		}
		parts, at = append(parts, e.key, e.value), at+len(e.key)+len(e.value)
	}
	parts[0] = table
	return w.writeNode(kind, len(elements), parts...)
}

func (w *pageWriter) writeNode(kind uint16, elements int, parts ...[]byte) (first int64) {
	size := headerBytes
	for _, part := range parts {
		size += len(part)
	}
	pages := (size + pageBytes - 1) / pageBytes
	first, w.next = w.next, w.next+int64(pages)
	if w.next > w.pages {
		w.fail(fmt.Errorf("its values are larger than its entries say: %w", etcd.ErrDamaged))
	}
	header := order.AppendUint16(order.AppendUint64(nil, uint64(first)), kind)
	w.write(order.AppendUint32(order.AppendUint16(header, uint16(elements)), uint32(pages-1)))
	for _, part := range parts {
		w.write(part)
	}
	w.write(w.zeros[:pages*pageBytes-size])
	return first
}

// finish writes the free pages, and the buckets, which must be in the order of their names.
func (w *pageWriter) finish(buckets ...element) error {
	for ; w.next < w.pages-1; w.next++ {
		w.write(w.zeros[:])
	}
	w.writeElements(leafNode, buckets)
	return w.err
}

func (w *pageWriter) write(b []byte) {
	if w.err == nil {
		_, w.err = w.out.Write(b)
	}
}

func (w *pageWriter) fail(err error) {
	if w.err == nil {
		w.err = err
	}
}

// tree builds one bucket from ascending keys. It holds one unfinished node of each level.
type tree struct {
	file      *pageWriter
	leaf      []element
	leafBytes int
	// branches begins with the parent of the leaves.
	branches [][]element
}

func (t *tree) put(key, value []byte) {
	t.leaf, t.leafBytes = append(t.leaf, element{key: key, value: value}), t.leafBytes+elementBytes+len(key)+len(value)
	if t.leafBytes >= leafBytes {
		t.endLeaf()
	}
}

func (t *tree) endLeaf() {
	t.addChild(0, t.leaf[0].key, t.file.writeElements(leafNode, t.leaf))
	clear(t.leaf)
	t.leaf, t.leafBytes = t.leaf[:0], 0
}

// addChild leaves one child of a full branch to the next, because bbolt demands two in each.
func (t *tree) addChild(level int, key []byte, page int64) {
	if level == len(t.branches) {
		t.branches = append(t.branches, nil)
	}
	if children := t.branches[level]; len(children) == fanOut {
		t.endBranch(level, children[:fanOut-1])
		t.branches[level] = append(children[:0], children[fanOut-1])
	}
	t.branches[level] = append(t.branches[level], element{key: key, child: page})
}

func (t *tree) endBranch(level int, children []element) {
	t.addChild(level+1, children[0].key, t.file.writeElements(branchNode, children))
}

// bucket writes the rest of the tree, and returns its element for [pageWriter.finish].
func (t *tree) bucket(name string) element {
	if len(t.leaf) > 0 {
		t.endLeaf()
	} else if len(t.branches) == 0 {
		t.addChild(0, nil, t.file.writeElements(leafNode, nil))
	}
	level := 0
	for ; len(t.branches[level]) > 1; level++ {
		t.endBranch(level, t.branches[level])
	}
	root := order.AppendUint64(nil, uint64(t.branches[level][0].child))
	return element{key: []byte(name), value: order.AppendUint64(root, 0), flags: bucketElement}
}
