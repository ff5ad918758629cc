package rdb

import (
	"encoding/binary"
	"io"
)

// decoding is the shared state of one call of Decode, or of a File. It keeps the first error. After it, all reads
// return zero values and all loops end. So the parsing code need not check for an error after each step.
type decoding struct {
	err               error
	charge            Charge
	valueBytesLeft    uint64
	expandedBytesLeft uint64
	// skipping is set while only the end of a value is sought. Strings and packed collections then read as empty.
	skipping bool
}

func (d *decoding) ok() bool { return d.err == nil }

func (d *decoding) fail(err error) {
	if d.ok() {
		d.err = err
	}
}

// require marks the payload as malformed unless a condition holds. It reports whether decoding can go on.
func (d *decoding) require(condition bool) bool {
	if !condition {
		d.fail(errMalformed)
	}
	return d.ok()
}

func (d *decoding) spend(left *uint64, bytes uint64) bool {
	if bytes > *left {
		d.fail(ErrTooLarge)
		return false
	}
	*left -= bytes
	return d.ok()
}

func (d *decoding) hold(bytes int) bool {
	if d.ok() {
		d.err = d.charge(bytes)
	}
	return d.ok()
}

// reader consumes a payload or a file, or a string within one. A copy of a reader keeps its position.
type reader struct {
	*decoding
	rest []byte
	// file is nil if "rest" is all the input. Otherwise "rest" is a window of the file, up to the offset "end".
	file *io.SectionReader
	end  int64
}

func (d *decoding) readerOf(b []byte) reader { return reader{decoding: d, rest: b} }

// These values of the first byte say how an RDB length or string is encoded. A byte below 0x40 is itself a 6-bit
// length.
const (
	length14    = 0x40 // a 14-bit length, stored in the low 6 bits of the first byte and in the second byte
	length32    = 0x80
	length64    = 0x81
	stringInt8  = 0xc0
	stringInt16 = 0xc1
	stringInt32 = 0xc2
	stringLZF   = 0xc3
)

func (r *reader) more() bool { return r.ok() && len(r.rest) > 0 }

func (r *reader) bytes(n uint64) []byte {
	if r.file != nil && n > uint64(len(r.rest)) {
		r.refill(n)
	}
	if !r.require(n <= uint64(len(r.rest))) {
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

func (r *reader) byte() uint64 { return r.littleEndian(1) }

func (r *reader) littleEndian(width uint64) uint64 {
	var b [8]byte
	copy(b[:], r.bytes(width))
	return binary.LittleEndian.Uint64(b[:])
}

func (r *reader) bigEndian(width uint64) uint64 {
	var b [8]byte
	copy(b[8-width:], r.bytes(width))
	return binary.BigEndian.Uint64(b[:])
}

// signed reads a little-endian number.
func (r *reader) signed(width uint64) int64 { return extendSign(r.littleEndian(width), 8*width) }

func extendSign(n, bits uint64) int64 { return int64(n<<(64-bits)) >> (64 - bits) }

func (r *reader) timeMs() int64 { return r.signed(8) }

// length reads a number in RDB's variable-width length encoding, which is also used for counts and IDs.
func (r *reader) length() uint64 { return r.lengthFrom(r.byte()) }

func (r *reader) lengthFrom(first uint64) uint64 {
	switch {
	case first < length14:
		return first
	case first < length32:
		return (first-length14)<<8 | r.byte()
	case first == length32:
		return r.bigEndian(4)
	}
	r.require(first == length64)
	return r.bigEndian(8)
}

// counted reads a number n, and then iterates n times, or until a read fails. The loop body must consume some input.
// Otherwise a payload with a huge n could keep the loop running almost forever.
func (r *reader) counted(yield func() bool) {
	for n := r.length(); n > 0 && r.ok(); n-- {
		if !yield() {
			return
		}
	}
}

func (r *reader) string() []byte {
	if r.skipping {
		r.skipString()
		return nil
	}
	switch first := r.byte(); first {
	case stringInt8, stringInt16, stringInt32:
		return decimal(r.signed(1 << (first - stringInt8)))
	case stringLZF:
		return r.decompress()
	default:
		return r.bytes(r.lengthFrom(first))
	}
}

// nested reads a string, and returns a reader of its bytes.
func (r *reader) nested() reader { return r.readerOf(r.string()) }
