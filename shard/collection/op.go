package collection

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/redislimit"
)

// Op is a parsed command on one collection. It does not include the collection's key. The comment on each Code
// constant says which arguments that op takes.
type Op struct {
	Code  Code
	Flags uint32
	// Ints holds the numeric arguments. A float is stored as its bits, as FromFloat returns them.
	Ints []int64
	Args [][]byte
	// Time is the current time in ms since 1970, as used for stream IDs and idle times. If it is zero, the op uses
	// the shard's time.
	Time uint64
	// Seed decides the op's random choices.
	Seed uint64
}

// maxTime bounds Op.Time, so that sums of times cannot overflow.
const maxTime = 1 << 62

// FromFloat returns the form in which Op.Ints holds a float.
func FromFloat(f float64) int64 { return int64(math.Float64bits(f)) }

// Int returns op.Ints[i], or zero if the slice is too short.
func (op *Op) Int(i int) int64 {
	if i >= len(op.Ints) {
		return 0
	}
	return op.Ints[i]
}

// Float returns the float that is stored in op.Ints[i].
func (op *Op) Float(i int) float64 { return math.Float64frombits(uint64(op.Int(i))) }

// Arg returns op.Args[i], or nil if the slice is too short.
func (op *Op) Arg(i int) []byte {
	if i >= len(op.Args) {
		return nil
	}
	return op.Args[i]
}

// Has reports whether the op has any of the flags.
func (op *Op) Has(flags uint32) bool { return op.Flags&flags != 0 }

// Size returns an upper bound on the length of the encoded op.
func (op *Op) Size() int {
	const header, argHeader = 48, 4
	size := header + binary.MaxVarintLen64*len(op.Ints)
	for _, arg := range op.Args {
		size += argHeader + len(arg)
	}
	return size
}

// Validate checks the op's code and arguments, without looking at any stored data. It returns a *Refusal if the op
// cannot run.
func (op *Op) Validate() error {
	s := &table[op.Code]
	switch {
	case s.run == nil:
		return invalid("this release does not know %s", op.Code)
	case len(op.Ints) < s.ints || len(op.Args) < s.args:
		return invalid("%s lacks arguments", op.Code)
	case op.Time > maxTime:
		return invalid("the time of %s is out of range", op.Code)
	}
	if s.valid != nil {
		if err := s.valid(op); err != nil {
			return err
		}
	}
	if op.Size() > MaxOp {
		return tooLarge(redislimit.Request, "the arguments have more than %d bytes; nothing was changed: send them in several commands", MaxOp)
	}
	return nil
}

// AppendOp appends an encoded op to b. The code comes first, and then the flags, time and seed as uvarints. The lists
// Ints and Args follow, each preceded by its count. Each element of Args is preceded by its length.
func AppendOp(b []byte, op *Op) []byte {
	b = append(slices.Grow(b, op.Size()), byte(op.Code))
	b = binary.AppendUvarint(b, uint64(op.Flags))
	b = binary.AppendUvarint(b, op.Time)
	b = binary.AppendUvarint(b, op.Seed)
	b = binary.AppendUvarint(b, uint64(len(op.Ints)))
	for _, n := range op.Ints {
		b = binary.AppendVarint(b, n)
	}
	return appendWords(b, op.Args)
}

// ParseOp decodes and validates an op. The result's Args share memory with b. Any returned error has the type
// *Refusal.
func ParseOp(b []byte) (Op, error) {
	d := decoder{rest: b}
	op := d.opBeforeArgs()
	op.Args = d.words()
	if !d.done() {
		return Op{}, invalid("the op is malformed")
	}
	if err := op.Validate(); err != nil {
		return Op{}, err
	}
	return op, nil
}

func (d *decoder) opBeforeArgs() Op {
	op := Op{Code: Code(d.byte())}
	flags := d.number()
	if flags > math.MaxUint32 {
		d.fail()
	}
	op.Flags = uint32(flags)
	op.Time = d.number()
	op.Seed = d.number()
	if n := d.count(); n > 0 {
		op.Ints = make([]int64, n)
	}
	for i := range op.Ints {
		op.Ints[i] = d.signed()
	}
	return op
}

// CodeOf returns the code of an encoded op. For empty input it returns 0, which is not a valid code.
func CodeOf(encoded []byte) Code {
	if len(encoded) == 0 {
		return 0
	}
	return Code(encoded[0])
}
