package collection

import "math/bits"

// The hash function and the random number generator determine stored bytes and replies (C5). They are implemented
// here so that no library update can change them.

// hashOf is FNV-1a, mixed so that the high bits depend on all bytes.
func hashOf(b []byte) uint64 {
	h := uint64(14695981039346656037)
	for _, c := range b {
		h = (h ^ uint64(c)) * 1099511628211
	}
	return mix(h)
}

// random returns a number below n, by SplitMix64 from the op's seed.
func (c *call) random(n uint64) uint64 {
	c.seed += 0x9e3779b97f4a7c15
	below, _ := bits.Mul64(mix(c.seed), n)
	return below
}

func mix(z uint64) uint64 {
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}
