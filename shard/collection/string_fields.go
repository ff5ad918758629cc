package collection

import (
	"iter"
	"math"
	"slices"
)

// BitField is one GET, SET or INCRBY of the command BITFIELD. Width and Offset count bits.
type BitField struct {
	Verb                   FieldVerb
	Overflow               Overflow
	Signed                 bool
	Width, Offset, Operand int64
}

// FieldVerb says what a BitField does.
type FieldVerb uint8

// The values of FieldVerb are part of an encoded op.
const (
	FieldGet FieldVerb = iota
	FieldSet
	FieldIncrBy
)

// Overflow says what a BitField does with a number that does not fit.
type Overflow uint8

// The values of Overflow are part of an encoded op.
const (
	OverflowWrap Overflow = iota
	OverflowSaturate
	OverflowFail
)

// A field takes two of Op.Ints. The second is the operand. The first has a byte each for the width, the verb, the
// overflow and the sign, and the offset above them.
const intsPerField = 2

// BitFieldOp returns the op that runs the fields in order. It is GetBitFields if none of them writes.
func BitFieldOp(fields []BitField) Op {
	op := Op{Code: GetBitFields, Ints: make([]int64, 0, intsPerField*len(fields))}
	for _, f := range fields {
		packed := f.Width | int64(f.Verb)<<8 | int64(f.Overflow)<<16 | f.Offset<<32
		if f.Signed {
			packed |= 1 << 24
		}
		if f.Verb != FieldGet {
			op.Code = SetBitFields
		}
		op.Ints = append(op.Ints, packed, f.Operand)
	}
	return op
}

func bitFieldsOf(op *Op) iter.Seq[BitField] {
	return func(yield func(BitField) bool) {
		for i := 0; i < len(op.Ints); i += intsPerField {
			packed := op.Ints[i]
			f := BitField{
				Width: packed & 0xff, Verb: FieldVerb(packed >> 8), Overflow: Overflow(packed >> 16), Signed: packed>>24&1 != 0,
				Offset: int64(uint64(packed) >> 32), Operand: op.Int(i + 1),
			}
			if !yield(f) {
				return
			}
		}
	}
}

func validBitFields(op *Op) error {
	for f := range bitFieldsOf(op) {
		switch {
		case f.Verb > FieldIncrBy, f.Overflow > OverflowFail, f.Verb != FieldGet && op.Code == GetBitFields:
			return invalid("a bit field has an unknown subcommand")
		case f.Width < 1, f.Width > 64, f.Width == 64 && !f.Signed, f.EndBytes() > MaxBitmap:
			return invalid("the width or offset of a bit field is out of range")
		}
	}
	return nil
}

func runBitFields(c *call, op *Op) error {
	edited := map[int]byte{}
	c.reply.Begin(KindArray)
	for f := range bitFieldsOf(op) {
		p := Patch{At: int(f.Offset / 8), Data: make([]byte, f.EndBytes()-f.Offset/8)}
		for i := range p.Data {
			b, ok := edited[p.At+i]
			if !ok {
				b = c.text.byteAt(p.At + i)
			}
			p.Data[i] = b
		}
		before := slices.Clone(p.Data)
		f.Offset %= 8
		if n, ok := f.apply(p.Data); ok {
			c.reply.Int(n)
		} else {
			c.reply.Null()
		}
		// As in Redis, a write beyond the end extends the string even if it fails for an overflow.
		if extends := f.Verb != FieldGet && p.End() > c.text.size(); !extends && slices.Equal(p.Data, before) {
			continue
		}
		c.patches = append(c.patches, p)
		for i, b := range p.Data {
			edited[p.At+i] = b
		}
	}
	c.reply.End()
	return nil
}

// EndBytes returns how many bytes a string must have to contain the field.
func (f BitField) EndBytes() int64 { return (f.Offset + f.Width + 7) / 8 }

// apply runs one GET, SET or INCRBY subcommand of BITFIELD on the value, and returns the number for the reply. It
// returns false if the result does not fit the bit field and the option OVERFLOW FAIL is in effect.
func (f BitField) apply(value []byte) (n int64, ok bool) {
	old := f.read(value)
	switch f.Verb {
	case FieldSet:
		n, ok = f.add(0)
		if ok {
			f.write(value, n)
		}
		return old, ok
	case FieldIncrBy:
		n, ok = f.add(old)
		if ok {
			f.write(value, n)
		}
		return n, ok
	default:
		return old, true
	}
}

// add returns base + f.Operand. A sum that does not fit the field wraps, saturates or fails, as the OVERFLOW option
// says.
func (f BitField) add(base int64) (sum int64, ok bool) {
	low, high := int64(0), int64(math.MaxInt64>>(64-f.Width))
	if f.Signed {
		low = -high - 1
	} else {
		high = high<<1 | 1
	}
	sum = base + f.Operand
	wrapped := sum < base != (f.Operand < 0)
	switch {
	case f.Overflow == OverflowWrap, !wrapped && low <= sum && sum <= high:
		return f.truncate(uint64(sum)), true
	case f.Overflow == OverflowFail:
		return 0, false
	// Saturate at the maximum. This also applies to a SET of a negative number on an unsigned field, because Redis
	// treats that number as a large positive one.
	case f.Operand > 0, f.Verb == FieldSet && !f.Signed:
		return high, true
	}
	return low, true
}

// truncate keeps the lowest f.Width bits of a number, and extends the sign if the field is signed.
func (f BitField) truncate(word uint64) int64 {
	unused := 64 - f.Width
	if f.Signed {
		return int64(word<<unused) >> unused
	}
	return int64(word << unused >> unused)
}

func (f BitField) read(value []byte) int64 {
	word := uint64(0)
	for at := f.Offset; at < f.Offset+f.Width; at++ {
		word = word<<1 | bitOf(value[at/8], int(at))
	}
	return f.truncate(word)
}

func (f BitField) write(value []byte, n int64) {
	for at := f.Offset + f.Width - 1; at >= f.Offset; at-- {
		shift := 7 - at%8
		value[at/8] = value[at/8]&^(1<<shift) | byte(n&1)<<shift
		n >>= 1
	}
}
