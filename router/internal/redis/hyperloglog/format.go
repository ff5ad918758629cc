package hyperloglog

import (
	"encoding/binary"
	"errors"
	"slices"
)

// An encoded HyperLogLog consists of a header and the registers. The header has the magic word, the encoding, three
// unused bytes, and a cached count (little-endian). If the count's highest bit is set, the count is stale.
//
// The dense encoding packs six bits per register, lowest bit first. The sparse encoding is a list of runs:
//
//	00nnnnnn            n+1 empty registers
//	01nnnnnn nnnnnnnn   n+1 empty registers
//	1rrrrrnn            n+1 registers with rank r+1
const (
	magic       = "HYLL"
	encodingAt  = 4
	cacheAt     = 8
	headerBytes = 16

	encodingDense, encodingSparse = 0, 1

	denseBits  = 6
	denseBytes = headerBytes + registers*denseBits/8

	longEmptyRun, rankRun        = 0x40, 0x80
	maxShortEmptyRun, maxRankRun = 64, 4
	maxSparseRank                = 32
	// maxSparseBytes is the largest size of a value in the sparse encoding. It equals Redis's default for
	// hll-sparse-max-bytes.
	maxSparseBytes = 3000
)

var (
	// ErrNotSketch is returned if a value has the wrong header or the wrong length for a HyperLogLog.
	ErrNotSketch = errors.New("the value is not a HyperLogLog")
	// ErrCorrupt is returned if a value in the sparse (run-length) encoding describes too many or too few registers.
	ErrCorrupt = errors.New("the HyperLogLog is corrupt")
)

// Merge merges an encoded HyperLogLog into s. After an error, s is unusable.
func (s *Sketch) Merge(value []byte) error {
	if !isSketch(value) {
		return ErrNotSketch
	}
	if value[encodingAt] == encodingSparse {
		return s.mergeSparse(value[headerBytes:])
	}
	s.dense = true
	s.mergeDense(value[headerBytes:])
	return nil
}

func isSketch(value []byte) bool {
	if len(value) < headerBytes || string(value[:len(magic)]) != magic {
		return false
	}
	return value[encodingAt] == encodingSparse || (value[encodingAt] == encodingDense && len(value) == denseBytes)
}

func (s *Sketch) mergeSparse(runs []byte) error {
	index := 0
	for len(runs) > 0 {
		var rank uint8
		var length int
		first := runs[0]
		runs = runs[1:]
		switch {
		case first&rankRun != 0:
			rank = first&^rankRun>>2 + 1
			length = int(first%maxRankRun) + 1
		case first&longEmptyRun == 0:
			length = int(first) + 1
		case len(runs) == 0:
			return ErrCorrupt
		default:
			length = int(first&^longEmptyRun)<<8 + int(runs[0]) + 1
			runs = runs[1:]
		}
		if index+length > registers {
			return ErrCorrupt
		}
		for i := index; rank > 0 && i < index+length; i++ {
			s.ranks[i] = max(s.ranks[i], rank)
		}
		index += length
	}
	if index != registers {
		return ErrCorrupt
	}
	return nil
}

// mergeDense merges registers in the dense encoding, which packs four registers into three bytes.
func (s *Sketch) mergeDense(packed []byte) {
	for index := 0; index < registers; packed = packed[3:] {
		word := uint32(packed[0]) | uint32(packed[1])<<8 | uint32(packed[2])<<16
		for range 4 {
			s.ranks[index] = max(s.ranks[index], uint8(word%(1<<denseBits)))
			word >>= denseBits
			index++
		}
	}
}

// CachedCount returns the count that Redis has cached in the header of a HyperLogLog value. The second result is
// false if the count is marked as stale, or the value is not a HyperLogLog.
func CachedCount(value []byte) (count int64, ok bool) {
	if !isSketch(value) {
		return 0, false
	}
	count = int64(binary.LittleEndian.Uint64(value[cacheAt:]))
	return count, count >= 0
}

// Encode returns the HyperLogLog in Redis's format, without a cached count. It uses the sparse encoding, unless the
// registers do not fit that encoding or a dense value was merged into s.
func (s *Sketch) Encode() []byte {
	if !s.dense {
		if value, fits := s.encodeSparse(); fits {
			return value
		}
	}
	value := slices.Grow(header(encodingDense), denseBytes-headerBytes)
	for four := range slices.Chunk(s.ranks[:], 4) {
		word := uint32(0)
		for i, rank := range four {
			word |= uint32(rank) << (i * denseBits)
		}
		value = append(value, byte(word), byte(word>>8), byte(word>>16))
	}
	return value
}

func (s *Sketch) encodeSparse() (value []byte, fits bool) {
	value = header(encodingSparse)
	for rest := s.ranks[:]; len(rest) > 0; {
		rank, length := rest[0], 1
		for length < len(rest) && rest[length] == rank && (rank == 0 || length < maxRankRun) {
			length++
		}
		rest = rest[length:]
		switch {
		case rank > maxSparseRank:
			return nil, false
		case rank > 0:
			value = append(value, rankRun|(rank-1)<<2|byte(length-1))
		case length <= maxShortEmptyRun:
			value = append(value, byte(length-1))
		default:
			value = append(value, longEmptyRun|byte((length-1)>>8), byte(length-1))
		}
	}
	return value, len(value) <= maxSparseBytes
}

func header(encoding byte) []byte {
	const stale = 1 << 63
	value := append([]byte(magic), encoding, 0, 0, 0)
	return binary.LittleEndian.AppendUint64(value, stale)
}
