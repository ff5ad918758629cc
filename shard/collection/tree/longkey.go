package tree

import "bytes"

// longKey marks an entry that holds only a prefix of its key. That keeps leaves and inner nodes small, so that a change
// does not rewrite the long keys beside it. The order is still that of the whole keys. A comparison reads one only if
// the other key begins with the whole prefix.
//
// In a leaf, the whole key is a node of its own, like a large value.
//
// In an inner node, the mark means that the prefixes of two neighbours did not tell them apart. The separator is then
// their common prefix, and the fields are unused. A key that begins with it is compared with the first key of the child.
// So no inner node owns a copy of a long key, and a split reads none.
type longKey struct {
	number, length uint64
	whole          []byte // nil until it is read
	created        bool   // by this operation, so it is not stored yet
}

// keyPrefixBytes is how much of a long key its leaf holds: enough for a score and the ID with which most jobs begin.
const keyPrefixBytes = 128

// LimitInlineKeys gives each key that is inserted from now on a node of its own, if it has more than n bytes.
func (t *Tree) LimitInlineKeys(n int) { t.inlineKeyBytes = n }

// Key returns the entry's key. For a long key it has to read a separate node.
func (e Entry) Key() []byte { return e.tree.keyOf(&e.held) }

// KeyPrefix returns the key, or the first 128 bytes of a long one, without reading a node.
func (e Entry) KeyPrefix() []byte { return e.held.key }

// KeySize returns the length of the key, without reading a node.
func (e Entry) KeySize() int {
	if e.held.long == nil {
		return len(e.held.key)
	}
	return int(e.held.long.length)
}

func (t *Tree) newElement(key []byte) entry {
	if t.inlineKeyBytes == 0 || len(key) <= max(t.inlineKeyBytes, keyPrefixBytes) {
		return entry{key: key}
	}
	return entry{key: key[:keyPrefixBytes], long: &longKey{number: t.newNumber() | valueBit, length: uint64(len(key)), whole: key, created: true}}
}

// keyOf returns the whole key of a leaf's entry.
func (t *Tree) keyOf(e *entry) []byte {
	if e.long == nil {
		return e.key
	}
	return t.readKey(e)
}

func (t *Tree) readKey(e *entry) []byte {
	l := e.long
	if l.whole == nil {
		l.whole = t.read(l.number)
		if uint64(len(l.whole)) != l.length || !bytes.HasPrefix(l.whole, e.key) {
			Abort(corrupt("key %d is not as its leaf says", l.number))
		}
	}
	return l.whole
}

// compare orders a key against the key or separator of a node's i-th entry.
func (t *Tree) compare(key []byte, n *node, i int) int {
	e := &n.entries[i]
	if e.long == nil || !bytes.HasPrefix(key, e.key) {
		return bytes.Compare(key, e.key)
	}
	if n.inner {
		for n = t.child(e); n.inner; {
			n = t.child(&n.entries[0])
		}
		return t.compare(key, n, 0)
	}
	return bytes.Compare(key, t.readKey(e))
}
