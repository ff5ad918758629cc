package tree

import (
	"encoding/binary"
	"fmt"
)

// This is the stored format of a tree. Each row names an item and lists its fields. The item "state" is what Commit
// returns. The entries of an inner node have the format "child", and those of a leaf have the format "element". All
// numbers are uvarints.
//
//	state        count of nodes ever created, root node
//	node         number of entries << 1 | 1 if inner, entries
//	child        key, node number, elements below it
//	element      key, length of value << 1, value
//	or if large  key, 16 << 1 | 1, first 16 bytes, node number, length of value
//	key          length, bytes
//	or if long   length of prefix + longKeyFlag, prefix; in an element also node number, length of key
//	large value  its bytes; likewise a long key

// longKeyFlag is above the length of any key that a leaf or an inner node holds.
const longKeyFlag = 1 << 27

// appendNode appends the encoding of a node to b. Unchanged entries are not encoded again, but copied from the bytes
// that were read from storage.
func appendNode(b []byte, n *node) []byte {
	b = appendFlagged(b, len(n.entries), n.inner)
	var run span
	for i := range n.entries {
		e := &n.entries[i]
		if e.at.to != 0 && e.at.from == run.to {
			run.to = e.at.to
			continue
		}
		b = append(b, n.data[run.from:run.to]...)
		run = e.at
		if e.at.to == 0 {
			b = appendEntry(b, e, n.inner)
		}
	}
	return append(b, n.data[run.from:run.to]...)
}

func appendEntry(b []byte, e *entry, inner bool) []byte {
	b = appendKey(b, e, inner)
	if !inner {
		b = appendFlagged(b, len(e.value), e.number != 0)
		b = append(b, e.value...)
	}
	if e.number != 0 {
		b = binary.AppendUvarint(b, e.number)
		b = binary.AppendUvarint(b, e.count)
	}
	return b
}

func appendKey(b []byte, e *entry, inner bool) []byte {
	if e.long == nil {
		return append(binary.AppendUvarint(b, uint64(len(e.key))), e.key...)
	}
	b = append(binary.AppendUvarint(b, uint64(len(e.key))|longKeyFlag), e.key...)
	if inner {
		return b
	}
	return binary.AppendUvarint(binary.AppendUvarint(b, e.long.number), e.long.length)
}

func appendFlagged(b []byte, n int, flag bool) []byte {
	v := uint64(n) << 1
	if flag {
		v |= 1
	}
	return binary.AppendUvarint(b, v)
}

// encodedSize estimates the size of the encoded node, so that the caller can allocate a buffer for appendNode. The
// estimate is rarely too low.
func (n *node) encodedSize() int {
	size := entryBytes
	for i := range n.entries {
		e := &n.entries[i]
		if e.at.to != 0 {
			size += int(e.at.to - e.at.from)
		} else {
			size += e.size()
		}
	}
	return size
}

func parseState(state []byte, s *slab) (numbered uint64, root *node, err error) {
	if len(state) == 0 {
		return 0, s.newNode(0), nil
	}
	numbered, at := numberAt(state, 0)
	root, err = parseNode(state[min(at, len(state)):], s)
	return numbered, root, err
}

func parseNode(data []byte, s *slab) (*node, error) {
	header, at := numberAt(data, 0)
	count, inner := header>>1, header&1 != 0
	if at > len(data) || count > uint64(len(data)) || (inner && count == 0) {
		return nil, corrupt("a node of %d bytes has %d entries", len(data), count)
	}
	n := s.newNode(int(count))
	n.inner, n.data = inner, data
	for i := range n.entries {
		e, from := &n.entries[i], at
		var length uint64
		length, at = numberAt(data, at)
		e.key, at = bytesAt(data, at, length&^longKeyFlag)
		if length&longKeyFlag != 0 {
			e.long, at = longKeyAt(data, at, inner)
		}
		large := false
		if !inner {
			length, at = numberAt(data, at)
			large = length&1 != 0
			e.value, at = bytesAt(data, at, length>>1)
		}
		if inner || large {
			e.number, at = numberAt(data, at)
			e.count, at = numberAt(data, at)
			if e.number == 0 || e.count == 0 || IsValue(e.number) != large {
				at = len(data) + 1
			}
		}
		e.at = span{uint32(from), uint32(at)}
	}
	if at != len(data) {
		return nil, corrupt("a node of %d bytes is malformed", len(data))
	}
	return n, nil
}

func longKeyAt(data []byte, at int, inner bool) (l *longKey, next int) {
	l = &longKey{}
	if inner {
		return l, at
	}
	l.number, at = numberAt(data, at)
	l.length, at = numberAt(data, at)
	if !IsValue(l.number) {
		at = len(data) + 1
	}
	return l, at
}

// numberAt decodes a uvarint from data[at:]. It returns the number, and the position of the next byte. If the data is
// malformed, that position is beyond the end, so all further reads fail too. bytesAt reports failure in the same way.
// Both functions are short enough to be inlined, and their unsigned comparisons replace the compiler's bounds checks.
func numberAt(data []byte, at int) (v uint64, next int) {
	if uint(at) < uint(len(data)) && data[at] < 0x80 {
		return uint64(data[at]), at + 1
	}
	for shift := 0; uint(at) < uint(len(data)) && shift < 63; shift += 7 {
		b := data[at]
		at++
		v |= uint64(b&0x7f) << shift
		if b < 0x80 {
			return v, at
		}
	}
	return 0, len(data) + 1
}

func bytesAt(data []byte, at int, length uint64) (b []byte, next int) {
	from, to := uint64(at), uint64(at)+length
	if from > to || to > uint64(len(data)) {
		return nil, len(data) + 1
	}
	return data[from:to:to], int(to)
}

func corrupt(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}
