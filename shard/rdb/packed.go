package rdb

import "strconv"

// packed reads the items of a listpack, ziplist, zipmap or intset. Redis keeps small collections and the nodes
// of large ones in these forms, and writes each as one string.
type packed struct {
	reader
	item func(*reader) []byte
	// left is the number of unread items according to the header. It is negative if the header gives no count.
	left int64
}

const (
	// packedEnd is the last byte of a listpack or ziplist.
	packedEnd = 0xff
	// uncounted is the count in the header of a listpack or ziplist that has too many items for 16 bits.
	uncounted = 1<<16 - 1
)

// framed returns a reader for the items of a listpack or ziplist. The two formats share one layout: the total size,
// the item count, the items, and an end byte. The argument "skip" is the number of extra header bytes between the
// size and the count.
func (r *reader) framed(skip uint64, item func(*reader) []byte) *packed {
	in := r.nested()
	if r.skipping {
		return &packed{reader: in}
	}
	size := uint64(len(in.rest))
	r.require(in.littleEndian(4) == size)
	in.bytes(skip)
	count := int64(in.littleEndian(2))
	if count == uncounted {
		count = -1
	}
	items := in.bytes(uint64(max(0, len(in.rest)-1)))
	r.require(in.byte() == packedEnd)
	return &packed{r.readerOf(items), item, count}
}

// next returns the next item. An integer item is returned as decimal text.
func (p *packed) next() []byte {
	p.require(p.left != 0)
	p.left--
	return p.item(&p.reader)
}

func (p *packed) number() int64 {
	text := p.next()
	// Reject an overlong text before parsing it, because ParseInt would copy the whole text into its error.
	if !p.require(len(text) <= len("-9223372036854775808")) {
		return 0
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	p.require(err == nil)
	return n
}

// untilEnd iterates while unread bytes remain. It then checks that the header has not announced more items than were
// read.
func (p *packed) untilEnd(yield func() bool) {
	for p.more() {
		if !yield() {
			return
		}
	}
	p.require(p.left <= 0)
}

func (r *reader) intset() *packed {
	in := r.nested()
	if r.skipping {
		return &packed{reader: in}
	}
	width, count := in.littleEndian(4), in.littleEndian(4)
	r.require(width == 2 || width == 4 || width == 8)
	return &packed{in, func(r *reader) []byte { return decimal(r.signed(width)) }, int64(count)}
}

// ziplist returns a reader for the items of a ziplist. The four header bytes that it skips hold the offset of the
// last item.
func (r *reader) ziplist() *packed { return r.framed(4, ziplistItem) }

func ziplistItem(r *reader) []byte {
	// Skip the size of the previous item. It takes one byte, or the byte 0xfe and four more.
	if previousSize := r.byte(); previousSize == 0xfe {
		r.bytes(4)
	}
	switch first := r.byte(); {
	case first <= length32:
		return r.bytes(r.lengthFrom(first))
	case first == 0xfe:
		return decimal(r.signed(1))
	case first == 0xc0:
		return decimal(r.signed(2))
	case first == 0xf0:
		return decimal(r.signed(3))
	case first == 0xd0:
		return decimal(r.signed(4))
	case first == 0xe0:
		return decimal(r.signed(8))
	default: // a number from 0 to 12
		r.require(first >= 0xf1 && first <= 0xfd)
		return decimal(int64(first) - 0xf1)
	}
}

// zipmap returns a reader for the fields and values of a small hash of Redis before 2.6.
func (r *reader) zipmap() *packed {
	in := r.nested()
	if r.skipping {
		return &packed{reader: in}
	}
	in.byte() // skip the count, which holds only for few fields
	items := in.bytes(uint64(max(0, len(in.rest)-1)))
	r.require(in.byte() == packedEnd)
	isValue := false
	item := func(r *reader) []byte {
		size, padding := r.byte(), uint64(0)
		if size == 0xfe {
			size = r.littleEndian(4)
		}
		if isValue {
			padding = r.byte()
		}
		isValue = !isValue
		text := r.bytes(size)
		r.skip(padding)
		return text
	}
	return &packed{r.readerOf(items), item, -1}
}
