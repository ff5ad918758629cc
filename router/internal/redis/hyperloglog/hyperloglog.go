// Package hyperloglog estimates the number of distinct elements in a sequence. It reads and writes the string format
// of Redis, and uses the same hash and estimator, so a value can move between Redis and Miruvor and gives the same
// count in both.
//
// The package has no state of its own, and imports nothing from this module.
package hyperloglog

import (
	"encoding/binary"
	"math"
	"math/bits"
)

const (
	indexBits = 14
	registers = 1 << indexBits
	// rankBits is how many bits of an element's hash remain after the bits that select the register.
	rankBits = 64 - indexBits
)

// Sketch is a HyperLogLog. The zero value is empty.
//
// The low bits of an element's hash select a register. The element's rank is the position of the lowest set bit in
// the rest of the hash. Each register holds the highest rank that it has seen.
type Sketch struct {
	ranks [registers]uint8
	// dense is true once a value in Redis's dense encoding has been merged in. Encode then uses that encoding too.
	dense bool
}

// Add adds an element to the HyperLogLog, and reports whether a register has changed.
func (s *Sketch) Add(element []byte) bool {
	hash := murmur64A(element)
	index := hash % registers
	rank := uint8(bits.TrailingZeros64(hash>>indexBits|1<<rankBits) + 1)
	if rank <= s.ranks[index] {
		return false
	}
	s.ranks[index] = rank
	return true
}

// Count estimates the number of distinct elements. It uses the improved estimator of Otmar Ertl, "New cardinality
// estimation algorithms for HyperLogLog sketches". Its standard error is 0.81%.
func (s *Sketch) Count() int64 {
	var histogram [1 << denseBits]float64
	for _, rank := range s.ranks {
		histogram[rank]++
	}
	// The float64 conversions below keep the compiler from fusing a multiplication with an addition. Fusing would
	// change the rounding on some processors.
	z := float64(registers * tau(1-histogram[rankBits+1]/registers))
	for rank := rankBits; rank > 0; rank-- {
		z = (z + histogram[rank]) / 2
	}
	z += float64(registers * sigma(histogram[0]/registers))
	const alpha = 1 / (2 * math.Ln2)
	estimate := math.Round(alpha * registers * registers / z)
	if estimate >= math.MaxInt64 { // This happens only with register values that Sketch.Add cannot produce.
		return math.MaxInt64
	}
	return int64(estimate)
}

// sigma is the estimator's correction for empty registers. The argument is the fraction of the registers that are
// empty.
func sigma(x float64) float64 {
	if x == 1 {
		return math.Inf(1)
	}
	sum := x
	for weight, previous := 1.0, -1.0; sum != previous; weight *= 2 {
		previous = sum
		x *= x
		sum += float64(x * weight)
	}
	return sum
}

// tau corrects the estimate for registers that have reached the maximum value. The argument is the fraction of the
// registers that have not reached it.
func tau(x float64) float64 {
	if x == 0 || x == 1 {
		return 0
	}
	sum := 1 - x
	for weight, previous := 0.5, -1.0; sum != previous; weight /= 2 {
		previous = sum
		x = math.Sqrt(x)
		sum -= float64((1 - x) * (1 - x) * weight)
	}
	return sum / 3
}

// murmur64A is the 64-bit MurmurHash2 of Austin Appleby, with the seed of Redis.
func murmur64A(data []byte) uint64 {
	const seed, factor, shift = 0xadc83b19, 0xc6a4a7935bd1e995, 47
	hash := seed ^ uint64(len(data))*factor
	for ; len(data) >= 8; data = data[8:] {
		word := binary.LittleEndian.Uint64(data) * factor
		word ^= word >> shift
		hash = (hash ^ word*factor) * factor
	}
	if len(data) > 0 {
		var tail [8]byte
		copy(tail[:], data)
		hash = (hash ^ binary.LittleEndian.Uint64(tail[:])) * factor
	}
	hash = (hash ^ hash>>shift) * factor
	return hash ^ hash>>shift
}
