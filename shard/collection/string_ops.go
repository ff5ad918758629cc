package collection

import (
	"cmp"
	"encoding/binary"
	"math/bits"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// The ops on strings (C33). A range is Ints[0] to Ints[1], both included, and a negative offset counts from the end.
const (
	// GetRange returns a range of bytes.
	GetRange Code = 208 + iota
	// GetBit returns the bit at the offset Ints[0].
	GetBit
	// BitCount counts the set bits of a range.
	BitCount
	// BitPos finds the first bit of a range that equals Ints[2].
	BitPos
	// GetBitFields and SetBitFields are built by BitFieldOp.
	GetBitFields
	SetBitFields
	// ApplyPatches is built by PatchOp.
	ApplyPatches

	// The remaining ops need past.Bitmaps. StrLen returns the length. The others do what the commands of the log do
	// for shorter strings.
	StrLen
	// SetBit sets the bit at the offset Ints[0] to Ints[1], and returns the old one.
	SetBit
	// SetRange and Append write Args[0] at the offset Ints[0], and return the new length.
	SetRange
	Append
)

// The flags of BitCount and BitPos.
const (
	// RangeInBits makes the range count bits instead of bytes.
	RangeInBits = 1 << iota
	// RangeHasEnd says that the client has given the end. Otherwise the string counts as padded with zeros.
	RangeHasEnd
)

// bytesPerWork is how many bytes of a string cost as much to read as one byte of a tree, which must be parsed.
const bytesPerWork = 16

var stringOps = []spec{
	{code: GetRange, name: "getrange", does: reads, ints: 2, run: getRange},
	{code: GetBit, name: "getbit", does: reads, ints: 1, valid: validBitOffset, run: getBit},
	{code: BitCount, name: "bitcount", does: reads, ints: 2, run: countBits},
	{code: BitPos, name: "bitpos", does: reads, ints: 3, run: findBit},
	{code: GetBitFields, name: "bitfield_ro", does: reads, valid: validBitFields, run: runBitFields},
	{code: SetBitFields, name: "bitfield", event: "setbit", does: reads | writes | grows, valid: validBitFields, run: runBitFields},
	{code: ApplyPatches, name: "patch", event: "set", does: writes | grows, args: 1, valid: validPatches, run: applyPatches},
	{code: StrLen, name: "strlen", does: reads, run: getLength},
	{code: SetBit, name: "setbit", event: "setbit", does: reads | writes | grows, ints: 2, valid: validBitOffset, run: setBit},
	{code: SetRange, name: "setrange", event: "setrange", does: writes | grows, args: 1, valid: validPatches, run: setRange},
	{code: Append, name: "append", event: "append", does: writes | grows, args: 1, valid: validPatches, run: setRange},
}

// WholeString is the encoded op that returns all bytes of a string.
var WholeString = AppendOp(nil, &Op{Code: GetRange, Ints: []int64{0, -1}})

// OnString reports whether the op works on a string or a bitmap, and on no other collection.
func (c Code) OnString() bool { return GetRange <= c && c <= Append }

// runsOnText reports whether Text.Run executes the op. Two ops accept strings as well as collections.
func runsOnText(op *Op, s *Stored) bool {
	switch op.Code {
	case Footprint:
		return s.Exists && s.Type.Visible() == String
	case Rename:
		return s.Type == Chunked || (s.Type == String && WorthChunks(len(s.Body), cmp.Or(s.Level, level.Newest)))
	default:
		return op.Code.OnString() && op.EditsText(s.Type)
	}
}

// Run executes a valid op on strings. It returns a change as Result.Patches, which the caller applies.
func (t *Text) Run(op *Op) (Result, error) {
	if t.stored.Type.Visible() != String {
		return refused(errWrongType, 0)
	}
	c := &call{text: t, exists: t.stored.Exists, budget: t.stored.Meter, large: t.stored.Large, level: cmp.Or(t.stored.Level, level.Newest)}
	if err := tree.Guard(func() error { return table[op.Code].run(c, op) }); err != nil {
		return refused(err, 0)
	}
	result := Result{Reply: c.reply.Reply(), Patches: c.patches}
	result.Work = (t.readBytes + len(result.Reply)) / bytesPerWork
	if len(c.patches) > 0 {
		result.Effect = Updated
	}
	return result, nil
}

func getRange(c *call, op *Op) error {
	from, to := rangeOf(op, c.text.size())
	if start, end := op.Int(0), op.Int(1); end < start && start < 0 {
		to = from
	}
	limit := MaxValue
	if c.long || (c.large && c.level >= past.LongStrings) {
		limit = MaxLongString
	}
	if to-from > limit {
		return tooLarge(redislimit.Reply, "the range has %d bytes, and GETRANGE returns at most %d: read the string in parts", to-from, limit)
	}
	allow(c.budget, 2*(to-from))
	c.text.copyTo(c.reply.zeroedBulk(to-from), from)
	return nil
}

// rangeOf returns the op's range as [from, to) within [0, n).
func rangeOf(op *Op, n int) (from, to int) {
	fromStart := func(offset int64) int64 {
		if offset < 0 {
			offset += int64(n)
		}
		return max(0, offset)
	}
	first, last := fromStart(op.Int(0)), min(fromStart(op.Int(1)), int64(n-1))
	if first > last {
		return 0, 0
	}
	return int(first), int(last + 1)
}

func bitRangeOf(op *Op, length int) (from, to int) {
	if op.Has(RangeInBits) {
		return rangeOf(op, 8*length)
	}
	from, to = rangeOf(op, length)
	return 8 * from, 8 * to
}

func validBitOffset(op *Op) error {
	if op.Int(0) < 0 || op.Int(0)/8 >= MaxBitmap {
		return invalid("the offset of a bit is out of range")
	}
	return nil
}

func getBit(c *call, op *Op) error {
	offset := int(op.Int(0))
	c.reply.Count(bitOf(c.text.byteAt(offset/8), offset))
	return nil
}

func setBit(c *call, op *Op) error {
	offset := int(op.Int(0))
	was, mask := c.text.byteAt(offset/8), byte(0x80)>>(offset%8)
	next := was &^ mask
	if op.Int(1) != 0 {
		next |= mask
	}
	if next != was || offset/8 >= c.text.size() {
		c.patches = []Patch{{offset / 8, []byte{next}}}
	}
	c.reply.Count(bitOf(was, offset))
	return nil
}

func setRange(c *call, op *Op) error {
	p := Patch{int(op.Int(0)), op.Args[0]}
	c.patches = []Patch{p}
	c.reply.Int(int64(max(c.text.size(), p.End())))
	return nil
}

func getLength(c *call, _ *Op) error {
	c.reply.Int(int64(c.text.size()))
	return nil
}

// bitOf picks the bit at an offset of a string from the byte that holds it. The highest bit comes first.
func bitOf(b byte, offset int) uint64 { return uint64(b >> (7 - offset%8) & 1) }

func countBits(c *call, op *Op) error {
	from, to := bitRangeOf(op, c.text.size())
	c.reply.Int(int64(c.text.count(from, to)))
	return nil
}

func findBit(c *call, op *Op) error {
	from, to := bitRangeOf(op, c.text.size())
	set := op.Int(2) != 0
	if at := c.text.find(from, to, set); at >= 0 {
		c.reply.Int(int64(at))
		return nil
	}
	if zerosFollow := !c.exists || (from < to && !op.Has(RangeHasEnd)); zerosFollow && !set {
		c.reply.Int(int64(to))
	} else {
		c.reply.Int(-1)
	}
	return nil
}

// bitSpan is the range [from, to) of the bits of some bytes.
type bitSpan struct {
	bytes    []byte
	from, to int
}

func spanIn(bytes []byte, from, to int) bitSpan {
	return bitSpan{bytes, max(0, from), min(to, 8*len(bytes))}
}

func (s bitSpan) count() (n int) {
	for at := s.from; at < s.to; {
		word, width := s.next(at)
		n += bits.OnesCount64(word)
		at += width
	}
	return n
}

// find returns the offset of the first set or clear bit, or -1.
func (s bitSpan) find(set bool) int {
	for at := s.from; at < s.to; {
		word, width := s.next(at)
		if !set {
			word = ^word
		}
		if skipped := bits.LeadingZeros64(word); skipped < width {
			return at + skipped
		}
		at += width
	}
	return -1
}

// next returns 64 bits or one bit from an offset on, in the highest bits of the word.
func (s bitSpan) next(at int) (word uint64, width int) {
	if at%8 == 0 && s.to-at >= 64 {
		return binary.BigEndian.Uint64(s.bytes[at/8:]), 64
	}
	return bitOf(s.bytes[at/8], at) << 63, 1
}

// PatchOp returns the op that applies patches in order, as one write. Its reply is OK.
func PatchOp(patches []Patch) Op {
	op := Op{Code: ApplyPatches}
	for _, p := range patches {
		op.Ints = append(op.Ints, int64(p.At))
		op.Args = append(op.Args, p.Data)
	}
	return op
}

func validPatches(op *Op) error {
	for i, data := range op.Args {
		if i >= len(op.Ints) || op.Ints[i] < 0 || op.Ints[i] > int64(MaxBitmap-len(data)) {
			return invalid("the offset of a patch is out of range")
		}
	}
	return nil
}

func applyPatches(c *call, op *Op) error {
	for i, data := range op.Args {
		c.patches = append(c.patches, Patch{int(op.Ints[i]), data})
	}
	c.reply.OK()
	return nil
}

// reach returns the ends of the bytes that a valid op names by their offsets, to read and to write them.
func (op *Op) reach() (read, written int) {
	switch op.Code {
	case GetBit:
		return int(op.Int(0)/8) + 1, 0
	case SetBit:
		return 0, int(op.Int(0)/8) + 1
	case GetBitFields, SetBitFields:
		for f := range bitFieldsOf(op) {
			if f.Verb == FieldGet {
				read = max(read, int(f.EndBytes()))
			} else {
				written = max(written, int(f.EndBytes()))
			}
		}
	case ApplyPatches, SetRange, Append:
		for i, data := range op.Args {
			written = max(written, int(op.Ints[i])+len(data))
		}
	default:
	}
	return read, written
}

// PaddedLength returns the length to which an encoded op may pad a string with zeros. A bitmap stores no such zeros.
func PaddedLength(encoded []byte) (length int) {
	if code := CodeOf(encoded); code != SetBitFields && code != ApplyPatches {
		return 0
	}
	op, _ := ParseOp(encoded) // a malformed op is empty, and will be refused
	if !op.EditsText(String) {
		return 0
	}
	if op.Code == ApplyPatches {
		for _, at := range op.Ints[:len(op.Args)] {
			length = max(length, int(at))
		}
		return length
	}
	for f := range bitFieldsOf(&op) {
		if f.Verb != FieldGet {
			length = max(length, int(f.Offset/8))
		}
	}
	return length
}
