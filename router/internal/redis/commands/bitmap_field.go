package commands

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

const errBitFieldType = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."

var (
	fieldVerbs = map[string]collection.FieldVerb{"get": collection.FieldGet, "set": collection.FieldSet, "incrby": collection.FieldIncrBy}
	overflows  = map[string]collection.Overflow{"wrap": collection.OverflowWrap, "sat": collection.OverflowSaturate, "fail": collection.OverflowFail}
)

func planBitField(mayWrite bool) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		fields, errText := parseBitFields(args[2:])
		switch op := collection.BitFieldOp(fields); {
		case errText != "":
			return Fails(errText)
		case slices.ContainsFunc(fields, func(f collection.BitField) bool { return f.EndBytes() > redisValueBytes }):
			return Fails(errBitOffset)
		case op.Code.Writes() && !mayWrite:
			return Fails("ERR BITFIELD_RO only supports the GET subcommand")
		default:
			return p.editAtOffset(args[1], func() collection.Op { return op }, p.op(args[1], op))
		}
	}
}

func parseBitFields(args [][]byte) (fields []collection.BitField, errText string) {
	overflow := collection.OverflowWrap
	for len(args) > 0 {
		switch verb := wire.Lower(args[0]); {
		case verb == "overflow" && len(args) >= 2:
			var known bool
			if overflow, known = overflows[wire.Lower(args[1])]; !known {
				return nil, "ERR Invalid OVERFLOW type specified"
			}
			args = args[2:]
		case verb == "get" && len(args) >= 3, (verb == "set" || verb == "incrby") && len(args) >= 4:
			f := collection.BitField{Verb: fieldVerbs[verb], Overflow: overflow}
			args, errText = parseBitField(&f, args[1:])
			if errText != "" {
				return nil, errText
			}
			fields = append(fields, f)
		default:
			return nil, ErrSyntax
		}
	}
	return fields, ""
}

// parseBitField reads the arguments of one subcommand: the integer type, such as i8, then the offset and the
// operand.
func parseBitField(f *collection.BitField, args [][]byte) (rest [][]byte, errText string) {
	digits, signed := bytes.CutPrefix(args[0], []byte("i"))
	widest := int64(64)
	if rest, unsigned := bytes.CutPrefix(args[0], []byte("u")); unsigned {
		digits, widest = rest, 63
	} else if !signed {
		return nil, errBitFieldType
	}
	width, ok := wire.ParseInt(digits)
	if !ok || width < 1 || width > widest {
		return nil, errBitFieldType
	}
	f.Signed, f.Width = signed, width

	digits, inFields := bytes.CutPrefix(args[1], []byte("#"))
	f.Offset, ok = parseBitOffset(digits)
	if inFields {
		f.Offset *= width
	}
	if !ok || f.Offset/8 >= redisValueBytes {
		return nil, errBitOffset
	}
	if f.Verb == collection.FieldGet {
		return args[2:], ""
	}
	f.Operand, ok = wire.ParseInt(args[2])
	if !ok {
		return nil, ErrNotInteger
	}
	return args[3:], ""
}
