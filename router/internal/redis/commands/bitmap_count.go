package commands

import (
	"encoding/binary"
	"math/bits"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// planBitCount plans BITCOUNT. As in Redis 7.2, BITCOUNT and BITPOS check their range only if the key exists.
func planBitCount(p *Planner, args [][]byte) Reply {
	return p.extract(args[1], func(value []byte, exists bool) collection.Value {
		if !exists {
			return intValue(0)
		}
		r, errText := parseBitRange(args[2:])
		switch {
		case r.hasEnd && r.end < r.start && r.start < 0:
			return intValue(0)
		case errText != "":
			return errorValue(errText)
		default:
			return intValue(r.in(value).count())
		}
	})
}

func planBitPos(p *Planner, args [][]byte) Reply {
	bit, ok := wire.ParseInt(args[2])
	switch {
	case !ok:
		return Fails(ErrNotInteger)
	case bit != 0 && bit != 1:
		return Fails("ERR The bit argument must be 1 or 0.")
	}
	return p.extract(args[1], func(value []byte, exists bool) collection.Value {
		if !exists {
			// A missing key counts as all zeros. A search for 0 thus returns position 0, and a search for 1 returns
			// -1 (not found).
			return intValue(-bit)
		}
		r, errText := parseBitRange(args[3:])
		if errText != "" {
			return errorValue(errText)
		}
		span := r.in(value)
		position := span.find(bit == 1)
		if position < 0 && bit == 0 && !r.hasEnd && span.from < span.to {
			// The range has no 0 bit, and the command gave no end offset. The value then counts as padded with zeros,
			// so return the first position after it.
			position = span.to
		}
		return intValue(position)
	})
}

// bitRange holds the arguments [start [end [BYTE | BIT]]] of BITCOUNT or BITPOS. Both offsets are inclusive, and a
// negative offset counts from the end of the value.
type bitRange struct {
	start, end int64
	hasEnd     bool
	unitBits   int64
}

func parseBitRange(args [][]byte) (r bitRange, errText string) {
	r = bitRange{end: -1, unitBits: 8}
	if len(args) > 3 {
		return r, ErrSyntax
	}
	for i, offset := range []*int64{&r.start, &r.end}[:min(2, len(args))] {
		n, ok := wire.ParseInt(args[i])
		if !ok {
			return r, ErrNotInteger
		}
		*offset = n
	}
	r.hasEnd = len(args) >= 2
	switch {
	case len(args) < 3, wire.Lower(args[2]) == "byte":
	case wire.Lower(args[2]) == "bit":
		r.unitBits = 1
	default:
		return r, ErrSyntax
	}
	return r, ""
}

func (r bitRange) in(value []byte) bitSpan {
	units := int64(len(value)) * 8 / r.unitBits
	start, end := fromStart(r.start, units), min(fromStart(r.end, units), units-1)
	if start > end {
		return bitSpan{}
	}
	return bitSpan{value, start * r.unitBits, (end + 1) * r.unitBits}
}

// bitSpan is the half-open range [from, to) of the bits of a value.
type bitSpan struct {
	value    []byte
	from, to int64
}

func (s bitSpan) count() (n int64) {
	for at := s.from; at < s.to; {
		word, width := s.next(at)
		n += int64(bits.OnesCount64(word))
		at += width
	}
	return n
}

// find returns the offset of the span's first bit that has the given value, where true means 1. It returns -1 if
// there is no such bit.
func (s bitSpan) find(set bool) int64 {
	for at := s.from; at < s.to; {
		word, width := s.next(at)
		if !set {
			word = ^word
		}
		if skipped := int64(bits.LeadingZeros64(word)); skipped < width {
			return at + skipped
		}
		at += width
	}
	return -1
}

// next reads bits starting at the given bit offset. It reads 64 bits if the offset is at a byte boundary and enough
// bits remain, and otherwise one bit. It returns them in the highest bits of "word", and their number as "width".
func (s bitSpan) next(at int64) (word uint64, width int64) {
	if at%8 == 0 && s.to-at >= 64 {
		return binary.BigEndian.Uint64(s.value[at/8:]), 64
	}
	return bitAt(s.value, at) << 63, 1
}

// bitAt returns the bit at the given offset. Offset 0 is the most significant bit of the first byte. Bits beyond the
// end are 0.
func bitAt(value []byte, offset int64) uint64 {
	if offset/8 >= int64(len(value)) {
		return 0
	}
	return uint64(value[offset/8] >> (7 - offset%8) & 1)
}
