package rdb

import (
	"bytes"
	"encoding/binary"
	"math/bits"
)

// A listpack item is an integer or a string, and its first byte says how it is encoded. For example, itemInt16 starts
// a 16-bit integer, and itemString32 starts a string with a 32-bit length. With 6, 12 or 13 bits, the integer or
// length begins in the low bits of the first byte. A first byte below 0x80 is a complete 7-bit integer.
const (
	itemString6  = 0x80
	itemInt13    = 0xc0
	itemString12 = 0xe0
	itemString32 = 0xf0
	itemInt16    = 0xf1
	itemInt32    = 0xf3
	itemInt64    = 0xf4
)

// trailerContinues is the bit that is set in each byte of a listpack item's trailer, except the first. The trailer
// holds the item's size.
const trailerContinues = 0x80

func (r *reader) listpack() *packed { return r.framed(0, listpackItem) }

func listpackItem(r *reader) (item []byte) {
	before := len(r.rest)
	switch first := r.byte(); {
	case first < itemString6:
		item = decimal(int64(first))
	case first < itemInt13:
		item = r.bytes(first - itemString6)
	case first < itemString12:
		item = decimal(extendSign((first-itemInt13)<<8|r.byte(), 13))
	case first < itemString32:
		item = r.bytes((first-itemString12)<<8 | r.byte())
	case first == itemString32:
		item = r.bytes(r.littleEndian(4))
	case first <= itemInt32:
		item = decimal(r.signed(2 + first - itemInt16))
	default:
		r.require(first == itemInt64)
		item = decimal(r.signed(8))
	}
	size := before - len(r.rest)
	var space [4]byte
	trailer := appendTrailer(space[:0], size)
	if hasTwoTrailers(size) && bytes.HasPrefix(r.rest, []byte{0}) {
		r.byte()
		trailer[0] |= trailerContinues
	}
	r.require(bytes.Equal(r.bytes(uint64(len(trailer))), trailer))
	return item
}

// hasTwoTrailers reports whether Redis versions disagree on the trailer of a listpack item of this size. The trailer
// follows the item and holds its size. For the two sizes below, Redis 7.0 begins the trailer with a zero byte. Redis
// 8.8 and Valkey 9.1 omit this byte. A payload does not declare which encoding it uses.
func hasTwoTrailers(size int) bool { return size == 1<<14-1 || size == 1<<21-1 }

// appendTrailer appends the size of a listpack item in groups of 7 bits. Redis uses this trailer to walk a listpack
// backwards.
func appendTrailer(b []byte, size int) []byte {
	shift := (bits.Len(uint(size)) - 1) / 7 * 7
	b = append(b, byte(size>>shift))
	for shift -= 7; shift >= 0; shift -= 7 {
		b = append(b, byte(size>>shift)|trailerContinues)
	}
	return b
}

// listpackWriter collects items of a listpack.
type listpackWriter struct {
	items []byte
	count int
	// newTrailer is set if older Redis versions would misread an item's trailer. See hasTwoTrailers.
	newTrailer bool
}

func (w *listpackWriter) number(n int64) {
	start := len(w.items)
	switch {
	case n >= 0 && n < itemString6:
		w.items = append(w.items, byte(n))
	case n == int64(int16(n)):
		w.items = binary.LittleEndian.AppendUint16(append(w.items, itemInt16), uint16(n))
	default:
		w.items = binary.LittleEndian.AppendUint64(append(w.items, itemInt64), uint64(n))
	}
	w.endItem(start)
}

func (w *listpackWriter) string(s []byte) {
	start := len(w.items)
	switch n := len(s); {
	case n < 1<<6:
		w.items = append(w.items, itemString6|byte(n))
	case n < 1<<12:
		w.items = append(w.items, itemString12|byte(n>>8), byte(n))
	default:
		w.items = binary.LittleEndian.AppendUint32(append(w.items, itemString32), uint32(n))
	}
	w.items = append(w.items, s...)
	w.endItem(start)
}

func (w *listpackWriter) endItem(start int) {
	size := len(w.items) - start
	w.items = appendTrailer(w.items, size)
	w.newTrailer = w.newTrailer || hasTwoTrailers(size)
	w.count++
}

// appendListpack appends an RDB string that holds one listpack. The listpack has the items of the first writer,
// followed by those of the second.
func appendListpack(b []byte, head, tail *listpackWriter) []byte {
	const frameBytes = 4 + 2 + 1
	size := frameBytes + len(head.items) + len(tail.items)
	b = appendLength(b, uint64(size))
	b = binary.LittleEndian.AppendUint32(b, uint32(size))
	b = binary.LittleEndian.AppendUint16(b, uint16(min(head.count+tail.count, uncounted)))
	b = append(b, head.items...)
	b = append(b, tail.items...)
	return append(b, packedEnd)
}
