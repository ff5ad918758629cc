package watch

import (
	"math"
	"math/bits"
)

// bitWriter appends bits to a byte slice, the most significant bit first.
type bitWriter struct {
	bytes []byte
	free  int // the unused bits of the last byte
}

// write appends the lowest n bits of v.
func (w *bitWriter) write(v uint64, n int) {
	for n > 0 {
		if w.free == 0 {
			w.bytes, w.free = append(w.bytes, 0), 8
		}
		some := min(n, w.free)
		n, w.free = n-some, w.free-some
		w.bytes[len(w.bytes)-1] |= byte(v>>n&(1<<some-1)) << w.free
	}
}

// writeNumber appends v in an exponential Golomb code, in which small numbers take fewer bits.
//   - If v fits in "order" bits, the code is a 1 followed by those bits.
//   - Otherwise the code is a 0 for each extra bit, followed by all bits of v.
//
// For example, with order 2, the number 2 becomes 110, and the number 9 becomes 001001.
func (w *bitWriter) writeNumber(v uint64, order int) {
	zeros, rest := numberBits(bits.Len64(v), order)
	w.write(1, zeros+1)
	w.write(v, rest)
}

func numberBits(length, order int) (zeros, rest int) {
	return max(length-order, 0), max(length-1, order)
}

// bestOrder returns the order of the Golomb code with which writeNumber encodes the numbers in the fewest bits.
func bestOrder(numbers []uint64) (best int) {
	var withLength [65]int
	for _, v := range numbers {
		withLength[bits.Len64(v)]++
	}
	fewest := math.MaxInt
	for order := range withLength {
		total := 0
		for length, count := range withLength {
			zeros, rest := numberBits(length, order)
			total += count * (zeros + rest)
		}
		if total < fewest {
			best, fewest = order, total
		}
	}
	return best
}

// bitReader reads what a bitWriter has written. A read beyond the end returns zeros, and sets r.failed.
type bitReader struct {
	bytes  []byte
	at     int // the read position, in bits
	failed bool
}

func (r *bitReader) read(n int) (v uint64) {
	if n > 64 || r.at+n > 8*len(r.bytes) {
		r.failed = true
		return 0
	}
	for range n {
		v = v<<1 | uint64(r.bytes[r.at/8]>>(7-r.at%8)&1)
		r.at++
	}
	return v
}

func (r *bitReader) readNumber(order int) uint64 {
	length := order
	for r.read(1) == 0 && !r.failed {
		length++
	}
	if length == order {
		return r.read(order)
	}
	return 1<<(length-1) | r.read(length-1)
}
