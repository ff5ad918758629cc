package tree

import (
	"encoding/binary"
	"fmt"
)

// All numbers are uvarints.
//
//	state        nodes ever numbered, root
//	node         number of entries << 1 | 1 if inner, entries
//	child        length of key, key, node number, elements below it
//	element      length of key, key, length of value << 1, value
//	or if large  length of key, key, 16 << 1 | 1, first 16 bytes, node number, length of value
//	large value  its bytes

func appendNode(b []byte, n *node) []byte {
	b = appendFlagged(b, len(n.entries), n.inner)
	for i := range n.entries {
		e := &n.entries[i]
		b = binary.AppendUvarint(b, uint64(len(e.key)))
		b = append(b, e.key...)
		if !n.inner {
			b = appendFlagged(b, len(e.value), e.number != 0)
			b = append(b, e.value...)
		}
		if e.number != 0 {
			b = binary.AppendUvarint(b, e.number)
			b = binary.AppendUvarint(b, e.count)
		}
	}
	return b
}

func appendFlagged(b []byte, n int, flag bool) []byte {
	v := uint64(n) << 1
	if flag {
		v |= 1
	}
	return binary.AppendUvarint(b, v)
}

// encodedSize is usually enough room for appendNode.
func (n *node) encodedSize() int { return entryBytes + n.size() }

func parseState(state []byte, s *slab) (numbered uint64, root *node, err error) {
	if len(state) == 0 {
		return 0, &node{}, nil
	}
	d := decoder{data: state}
	numbered = d.number()
	root, err = parseNode(state[d.at:], s)
	return numbered, root, err
}

func parseNode(data []byte, s *slab) (*node, error) {
	d := decoder{data: data}
	count, inner := d.flagged()
	if d.failed || count > uint64(len(data)) || inner && count == 0 {
		return nil, corrupt("a node of %d bytes has %d entries", len(data), count)
	}
	n := &node{inner: inner, entries: s.take(int(count))}
	for i := range n.entries {
		e := &n.entries[i]
		e.key = d.bytes(d.number())
		large := false
		if !inner {
			var length uint64
			length, large = d.flagged()
			e.value = d.bytes(length)
		}
		if inner || large {
			e.number = d.number()
			e.count = d.number()
			d.failed = d.failed || e.number == 0 || e.count == 0 || IsValue(e.number) != large
		}
	}
	if d.failed || d.at < len(data) {
		return nil, corrupt("a node of %d bytes is malformed", len(data))
	}
	return n, nil
}

// decoder returns zero values once it has failed.
type decoder struct {
	data   []byte
	at     int
	failed bool
}

func (d *decoder) fail() {
	d.at = len(d.data)
	d.failed = true
}

func (d *decoder) number() uint64 {
	v, n := binary.Uvarint(d.data[d.at:])
	if n <= 0 {
		d.fail()
		return 0
	}
	d.at += n
	return v
}

func (d *decoder) flagged() (uint64, bool) {
	v := d.number()
	return v >> 1, v&1 != 0
}

func (d *decoder) bytes(n uint64) []byte {
	if n > uint64(len(d.data)-d.at) {
		d.fail()
		return nil
	}
	start := d.at
	d.at += int(n)
	return d.data[start:d.at:d.at]
}

func corrupt(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}
