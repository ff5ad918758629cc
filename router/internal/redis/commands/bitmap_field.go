package commands

import (
	"bytes"
	"math"
	"slices"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

const errBitFieldType = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."

// bitFieldEditBytes is roughly the memory that one pending write of a BITFIELD command takes.
const bitFieldEditBytes = 256

func planBitField(mayWrite bool) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		fields, errText := parseBitFields(args[2:])
		switch {
		case errText != "":
			return Fails(errText)
		case slices.ContainsFunc(fields, func(f bitField) bool { return f.endBytes() > MaxValueBytes }):
			return p.exceed(errBitOffset)
		case !slices.ContainsFunc(fields, bitField.writes):
			return p.extract(args[1], func(value []byte, _ bool) collection.Value {
				reply, _ := applyBitFields(value, fields)
				return reply
			})
		case !mayWrite:
			return Fails("ERR BITFIELD_RO only supports the GET subcommand")
		}
		return p.compose(args[1:2], args[1:2], func(k *composer) (collection.Value, error) { return writeBitFields(k, args[1], fields) })
	}
}

// writeBitFields runs a BITFIELD command that modifies a string. It writes only the changed bytes, so that a job with
// many such commands need not copy the whole string for each one.
func writeBitFields(k *composer, key []byte, fields []bitField) (reply collection.Value, err error) {
	if err := k.hold(len(fields) * bitFieldEditBytes); err != nil {
		return nullValue, err
	}
	var edits []write.Write
	apply := func(value []byte, _ bool) collection.Value {
		reply, edits = applyBitFields(value, fields)
		return nullValue
	}
	response, err := k.plan(func(p *Planner) { p.extract(key, apply) })
	if err != nil {
		return nullValue, err
	}
	// p.extract does not call "apply" if the key is invalid, for example too long. In that case call it here, as if
	// the key did not exist.
	if !response.GetGet().GetIsReply() {
		apply(nil, false)
	}
	for _, edit := range edits {
		edit.Key = key
		if _, err := k.plan(func(p *Planner) { p.write(&edit) }); err != nil {
			return nullValue, err
		}
	}
	return reply, nil
}

// applyBitFields computes the result of a BITFIELD command without modifying the given value. It returns the reply,
// and the changes as a list of SETRANGE writes. The caller must set the key of those writes.
func applyBitFields(value []byte, fields []bitField) (reply collection.Value, edits []write.Write) {
	replies := make([]collection.Value, len(fields))
	edited := map[int64]byte{}
	for i, f := range fields {
		start, end := f.offset/8, f.endBytes()
		part := make([]byte, end-start)
		copy(part, value[min(start, int64(len(value))):])
		for at := range part {
			if b, ok := edited[start+int64(at)]; ok {
				part[at] = b
			}
		}
		before := string(part)
		f.offset %= 8
		replies[i] = nullValue
		if n, ok := f.apply(part); ok {
			replies[i] = intValue(n)
		}
		// Skip the SETRANGE if this subcommand neither changes a byte nor extends the string. As in Redis, a SET or
		// INCRBY beyond the end extends the string even if it fails under OVERFLOW FAIL.
		if extends := f.writes() && end > int64(len(value)); !extends && string(part) == before {
			continue
		}
		edits = append(edits, write.Write{Op: shardcmd.SetRange, Number: start, Value: part})
		for at, b := range part {
			edited[start+int64(at)] = b
		}
	}
	return listValue(collection.KindArray, replies...), edits
}

// bitField is one GET, SET or INCRBY of BITFIELD.
type bitField struct {
	verb     string
	signed   bool
	width    int64
	offset   int64
	operand  int64
	overflow string // wrap, sat or fail
}

func parseBitFields(args [][]byte) (fields []bitField, errText string) {
	overflow := "wrap"
	for len(args) > 0 {
		switch verb := wire.Lower(args[0]); {
		case verb == "overflow" && len(args) >= 2:
			overflow = wire.Lower(args[1])
			if overflow != "wrap" && overflow != "sat" && overflow != "fail" {
				return nil, "ERR Invalid OVERFLOW type specified"
			}
			args = args[2:]
		case verb == "get" && len(args) >= 3, (verb == "set" || verb == "incrby") && len(args) >= 4:
			f := bitField{verb: verb, overflow: overflow}
			args, errText = f.parse(args[1:])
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

// parse reads the arguments of one BITFIELD subcommand: the integer type, such as i8, then the offset and the
// operand.
func (f *bitField) parse(args [][]byte) (rest [][]byte, errText string) {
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
	f.signed, f.width = signed, width

	digits, inFields := bytes.CutPrefix(args[1], []byte("#"))
	f.offset, ok = parseBitOffset(digits)
	if inFields {
		f.offset *= width
	}
	if !ok || f.offset/8 >= redisValueBytes {
		return nil, errBitOffset
	}
	if !f.writes() {
		return args[2:], ""
	}
	f.operand, ok = wire.ParseInt(args[2])
	if !ok {
		return nil, ErrNotInteger
	}
	return args[3:], ""
}

func (f bitField) writes() bool { return f.verb != "get" }

// endBytes returns how many bytes a string must have to contain this bit field.
func (f bitField) endBytes() int64 { return (f.offset + f.width + 7) / 8 }

// apply runs one GET, SET or INCRBY subcommand of BITFIELD on the value, and returns the number for the reply. It
// returns false if the result does not fit the bit field and the option OVERFLOW FAIL is in effect.
func (f bitField) apply(value []byte) (n int64, ok bool) {
	old := f.read(value)
	switch f.verb {
	case "set":
		n, ok = f.add(0)
		if ok {
			f.write(value, n)
		}
		return old, ok
	case "incrby":
		n, ok = f.add(old)
		if ok {
			f.write(value, n)
		}
		return n, ok
	}
	return old, true
}

// add returns base + f.operand. A sum that does not fit the field wraps, saturates or fails, as the OVERFLOW option
// says.
func (f bitField) add(base int64) (sum int64, ok bool) {
	low, high := int64(0), int64(math.MaxInt64>>(64-f.width))
	if f.signed {
		low = -high - 1
	} else {
		high = high<<1 | 1
	}
	sum = base + f.operand
	wrapped := sum < base != (f.operand < 0)
	switch {
	case f.overflow == "wrap", !wrapped && low <= sum && sum <= high:
		return f.truncate(uint64(sum)), true
	case f.overflow == "fail":
		return 0, false
	// Saturate at the maximum. This also applies to a SET of a negative number on an unsigned field, because Redis
	// treats that number as a large positive one.
	case f.operand > 0, f.verb == "set" && !f.signed:
		return high, true
	}
	return low, true
}

// truncate keeps the lowest f.width bits of a number, and extends the sign if the field is signed.
func (f bitField) truncate(word uint64) int64 {
	unused := 64 - f.width
	if f.signed {
		return int64(word<<unused) >> unused
	}
	return int64(word << unused >> unused)
}

func (f bitField) read(value []byte) int64 {
	word := uint64(0)
	for i := range f.width {
		word = word<<1 | bitAt(value, f.offset+i)
	}
	return f.truncate(word)
}

func (f bitField) write(value []byte, n int64) {
	for at := f.offset + f.width - 1; at >= f.offset; at-- {
		shift := 7 - at%8
		value[at/8] = value[at/8]&^(1<<shift) | byte(n&1)<<shift
		n >>= 1
	}
}
