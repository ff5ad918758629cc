package workload

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math/bits"
	"slices"
)

// maxDigits is the maximum number of hexadecimal digits that encode a key's index. A longer key is padded.
const maxDigits = 16

// Keys generates the keys of a data set from their indexes. Neighbouring indexes give keys that are far apart.
// Otherwise the popular keys of a zipfian load would share a storage block, and caches would look better than they
// are.
type Keys struct {
	size, digits int
	ordered      bool
}

// NewKeys returns a generator of keys with the given size in bytes. It fails if that size is too small for "count"
// distinct keys.
func NewKeys(size int, count uint64) (Keys, error) {
	if size < 1 || size > 4096 {
		return Keys{}, fmt.Errorf("key size %d: choose 1 to 4096 bytes", size)
	}
	digits := min(size, maxDigits)
	if need := (bits.Len64(max(count, 1)-1) + 3) / 4; need > digits {
		return Keys{}, fmt.Errorf("key size %d: %d keys need at least %d bytes", size, count, need)
	}
	return Keys{size: size, digits: digits}, nil
}

// Ordered returns a copy of k that generates keys in order: a higher index gives a higher key.
func (k Keys) Ordered() Keys {
	k.ordered = true
	return k
}

// Append appends the key for the given index to b.
func (k Keys) Append(b []byte, index uint64) []byte {
	return k.format(b, k.number(index))
}

// Sorted yields the keys for the indexes in [0, count), sorted by the result of groupOf and then by key. All yielded
// keys share one reused buffer. The sort needs 8 bytes of memory per key.
func (k Keys) Sorted(count uint64, groups int, groupOf func(key []byte) int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		buffer, numbers := make([]byte, 0, k.size), make([][]uint64, groups)
		for index := range count {
			x := k.number(index)
			g := groupOf(k.format(buffer, x))
			numbers[g] = append(numbers[g], x)
		}
		for _, group := range numbers {
			slices.Sort(group)
			for _, x := range group {
				if !yield(k.format(buffer, x)) {
					return
				}
			}
		}
	}
}

func (k Keys) number(index uint64) uint64 {
	if k.ordered {
		return index
	}
	return scatter(index, uint(4*k.digits))
}

func (k Keys) format(b []byte, x uint64) []byte {
	for shift := 4 * (k.digits - 1); shift >= 0; shift -= 4 {
		b = append(b, "0123456789abcdef"[x>>shift&15])
	}
	for range k.size - k.digits {
		b = append(b, '.')
	}
	return b
}

// Key returns the key for the given index. Unlike Append, it allocates a new slice.
func (k Keys) Key(index uint64) []byte { return k.Append(make([]byte, 0, k.size), index) }

// scatter maps a number with the given width in bits to a pseudo-random number of the same width. Each step is
// reversible, so different inputs give different results.
func scatter(x uint64, width uint) uint64 {
	mask := ^uint64(0) >> (64 - width)
	half := width/2 + 1
	for _, odd := range [2]uint64{0xbf58476d1ce4e5b9, 0x94d049bb133111eb} {
		x = x * odd & mask
		x ^= x >> half
	}
	return x * 0x9e3779b97f4a7c15 & mask
}

// Filler fills b with pseudo-random bytes, which do not compress. The same seed gives the same bytes.
func Filler(b []byte, seed uint64) {
	x := seed*0x9e3779b97f4a7c15 | 1
	for len(b) > 0 {
		x ^= x << 13
		x ^= x >> 7
		x ^= x << 17
		var word [8]byte
		binary.LittleEndian.PutUint64(word[:], x)
		b = b[copy(b, word[:]):]
	}
}
