package rdb

import (
	"iter"

	"github.com/miruvor/miruvor/shard/collection"
)

// Redis has no type for a [collection.Bitmap], which is a string there. LZF shrinks its gaps 88-fold, and this file
// translates between that and the elements, without ever holding the whole string.

// The sizes of LZF's blocks, and how far back a reference reaches.
const (
	lzfMaxLiteral   = 32
	lzfMaxReference = 264
	lzfHistory      = 8 << 10
)

// bitmapStepBytes is how much of a string is decoded before it is passed on. It is a multiple of a page.
const bitmapStepBytes = 64 * collection.PageBytes

// startsBitmap reports whether the next string is too long for a value, and not for a bitmap.
func (r *reader) startsBitmap() bool {
	ahead := *r
	size, _ := ahead.stringSizes()
	return size > collection.MaxValue && size <= collection.MaxBitmap
}

// stringSizes reads the start of a string. It returns zeros for a number.
func (r *reader) stringSizes() (size, compressed uint64) {
	switch first := r.byte(); first {
	case stringInt8, stringInt16, stringInt32:
		return 0, 0
	case stringLZF:
		compressed = r.length()
		r.require(compressed > 0)
		return r.length(), compressed
	default:
		return r.lengthFrom(first), 0
	}
}

// bitmap reads a string for which startsBitmap holds.
func (d *decoder) bitmap() {
	size, compressed := d.stringSizes()
	d.out.add(collection.Patch{At: int(size)}.Element()...)
	steps := d.plainSteps(size)
	if compressed > 0 {
		steps = d.expandedSteps(compressed, size)
	}
	at := 0
	for step := range steps {
		for p := range (collection.Patch{At: at, Data: step}).Pages() {
			d.out.add(collection.Patch{At: p.At, Data: append([]byte(nil), p.Data...)}.Element()...)
		}
		if at += len(step); !d.hold(0) { // lets a job check its time
			return
		}
	}
	d.require(uint64(at) == size)
}

func (r *reader) plainSteps(size uint64) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for size > 0 && r.ok() && yield(r.bytes(min(size, bitmapStepBytes))) {
			size -= min(size, bitmapStepBytes)
		}
	}
}

// expandedSteps is like [reader.decompress], but keeps only the bytes that a reference can still reach.
func (r *reader) expandedSteps(compressed, size uint64) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		out, passed := make([]byte, 0, lzfHistory+bitmapStepBytes+lzfMaxReference), 0
		for compressed > 0 && r.ok() {
			before := len(out)
			var used uint64
			out, used = r.expandBlock(out)
			if !r.spendExactly(&compressed, used) || !r.spendExactly(&size, uint64(len(out)-before)) {
				return
			}
			if end := passed + bitmapStepBytes; len(out) >= end {
				if !yield(out[passed:end]) {
					return
				}
				out, passed = append(out[:0], out[end-lzfHistory:]...), lzfHistory
			}
		}
		yield(out[passed:])
	}
}

// spendExactly is like spend for a size that the input has stated.
func (d *decoding) spendExactly(left *uint64, bytes uint64) bool {
	return d.require(bytes <= *left) && d.spend(left, bytes)
}

func encodeBitmap(v Value, charge Charge) ([]byte, error) {
	var packed []byte
	length, at := 0, 0
	for e := range v.elements() {
		p, _ := e.Patch()
		if length == 0 {
			length = p.At
			if err := charge(encodingFactor * length / lzfMaxRatio); err != nil {
				return nil, err
			}
			continue
		}
		packed, at = appendLiterals(appendZeros(packed, p.At-at), p.Data), p.End()
	}
	packed = appendZeros(packed, length-at)
	b := appendLength(appendLength([]byte{byte(plainString), stringLZF}, uint64(len(packed))), uint64(length))
	return appendFooter(append(b, packed...), redis26), nil
}

func appendLiterals(packed, data []byte) []byte {
	for len(data) > 0 {
		n := min(len(data), lzfMaxLiteral)
		packed, data = append(append(packed, byte(n-1)), data[:n]...), data[n:]
	}
	return packed
}

// appendZeros writes one zero, and references that repeat it.
func appendZeros(packed []byte, n int) []byte {
	const longReference = 9 // from this length on, a reference has a byte for it
	if n <= longReference {
		return appendLiterals(packed, make([]byte, n))
	}
	packed = append(packed, 0, 0)
	for n--; n >= longReference; n -= min(n, lzfMaxReference) {
		packed = append(packed, 7<<5, byte(min(n, lzfMaxReference)-longReference), 0)
	}
	return appendLiterals(packed, make([]byte, n))
}
