package collection

import "encoding/binary"

// appendWord appends a byte string, preceded by its length.
func appendWord[T string | []byte](b []byte, word T) []byte {
	b = binary.AppendUvarint(b, uint64(len(word)))
	return append(b, word...)
}

// appendWords appends a list of byte strings, preceded by their count.
func appendWords(b []byte, words [][]byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(words)))
	for _, word := range words {
		b = appendWord(b, word)
	}
	return b
}

// decoder reads the binary encodings of this package, such as ops and replies. After its first failure, all its reads
// return zero values.
type decoder struct {
	rest   []byte
	failed bool
}

func (d *decoder) fail() { *d = decoder{failed: true} }

// done reports whether all bytes were read without a failure.
func (d *decoder) done() bool { return !d.failed && len(d.rest) == 0 }

func (d *decoder) bytes(n int) []byte {
	if n > len(d.rest) {
		d.fail()
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) byte() byte {
	if b := d.bytes(1); b != nil {
		return b[0]
	}
	return 0
}

// fixed reads a little-endian number of n bytes.
func (d *decoder) fixed(n int) uint64 {
	var b [8]byte
	copy(b[:], d.bytes(n))
	return binary.LittleEndian.Uint64(b[:])
}

func (d *decoder) number() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) signed() int64 {
	v := d.number()
	return int64(v>>1) ^ -int64(v&1)
}

// count reads the number of items in a list. It fails if that number exceeds the remaining bytes, because each item
// takes at least one byte.
func (d *decoder) count() int {
	n := d.number()
	if n > uint64(len(d.rest)) {
		d.fail()
		return 0
	}
	return int(n)
}

func (d *decoder) word() []byte { return d.bytes(d.count()) }

func (d *decoder) words() [][]byte {
	n := d.count()
	if n == 0 {
		return nil
	}
	words := make([][]byte, n)
	for i := range words {
		words[i] = d.word()
	}
	return words
}
