package script

import (
	"math"

	lua "github.com/yuin/gopher-lua"
)

// These are the type bytes that start MessagePack values. For a type that exists in several widths, adding 1 to the
// type byte doubles the width.
const (
	packFixMap   = 0x80
	packFixArray = 0x90
	packFixStr   = 0xa0
	packNil      = 0xc0
	packFalse    = 0xc2
	packTrue     = 0xc3
	packFloat32  = 0xca
	packFloat64  = 0xcb
	packUint8    = 0xcc
	packInt8     = 0xd0
	packStr8     = 0xd9
	packArray16  = 0xdc
	packMap16    = 0xde
)

func msgpackLibrary() *lua.LTable {
	return library(functions{
		"pack":         msgpackPack,
		"unpack":       func(c call) int { return c.unpackMessages(0, 0) },
		"unpack_one":   func(c call) int { return c.unpackMessages(1, c.integerOr(2, 0)) },
		"unpack_limit": func(c call) int { return c.unpackMessages(c.integer(2), c.integerOr(3, 0)) },
	})
}

func msgpackPack(c call) int {
	c.require(c.GetTop() > 0, 0, "MessagePack pack needs input.")
	var buf []byte
	for i := range c.GetTop() {
		buf = c.appendPacked(buf, c.Get(i+1), 0)
	}
	return c.results(c.newString(buf))
}

func (c call) appendPacked(buf []byte, v lua.LValue, depth int) []byte {
	buf = c.grow(buf, headerBytes)
	switch v := v.(type) {
	case lua.LBool:
		if v {
			return append(buf, packTrue)
		}
		return append(buf, packFalse)
	case lua.LNumber:
		return appendPackedNumber(buf, float64(v))
	case lua.LString:
		if len(v) < 32 {
			return c.write(append(buf, packFixStr|byte(len(v))), string(v))
		}
		return c.write(appendSized(buf, packStr8, 1, int64(len(v))), string(v))
	case *lua.LTable:
		if depth < maxPackDepth {
			return c.appendPackedTable(buf, v, depth+1)
		}
	}
	return append(buf, packNil)
}

func (c call) appendPackedTable(buf []byte, t *lua.LTable, depth int) []byte {
	count, highest := shape(t)
	var short, long byte = packFixMap, packMap16
	if count == highest {
		short, long = packFixArray, packArray16
	}
	if count < 16 {
		buf = append(buf, short|byte(count))
	} else {
		buf = appendSized(buf, long, 2, int64(count))
	}
	for k, v := range entries(t) {
		if count != highest {
			buf = c.appendPacked(buf, k, depth)
		}
		buf = c.appendPacked(buf, v, depth)
	}
	return buf
}

func appendPackedNumber(buf []byte, f float64) []byte {
	switch n := truncate(f); {
	case float64(n) != f && float64(float32(f)) == f:
		return appendInteger(append(buf, packFloat32), uint64(math.Float32bits(float32(f))), 4, bigEndian)
	case float64(n) != f:
		return appendInteger(append(buf, packFloat64), math.Float64bits(f), 8, bigEndian)
	case n < -32:
		return appendSized(buf, packInt8, 1, n)
	case n > math.MaxInt8:
		return appendSized(buf, packUint8, 1, n)
	default:
		return append(buf, byte(n))
	}
}

// appendSized appends n in the narrowest MessagePack type that can hold it. "kind" is the first type to try, and
// "width" is that type's size in bytes.
func appendSized(buf []byte, kind byte, width int, n int64) []byte {
	for n>>(8*width) != 0 && n>>(8*width-1) != -1 {
		kind, width = kind+1, 2*width
	}
	return appendInteger(append(buf, kind), uint64(n), width, bigEndian)
}

// unpackMessages decodes up to "limit" MessagePack values, starting at the given byte offset. The script receives the
// next offset first, and then the values. If both arguments are 0, the script receives all values and no offset.
func (c call) unpackMessages(limit, offset int) int {
	input, all := c.text(1), limit == 0 && offset == 0
	if offset < 0 || limit < 0 {
		c.fail("Invalid request to unpack with offset of %d and limit of %d.", offset, len(input))
	}
	if offset > len(input) {
		c.fail("Start offset %d greater than input length %d.", offset, len(input))
	}
	c.SetTop(1)
	u, count := unpacker{c, input[offset:]}, 0
	for ; u.rest != "" && (all || count < limit); count++ {
		c.Push(u.unpack(0))
	}
	if all {
		return count
	}
	offset = len(input) - len(u.rest)
	if u.rest == "" {
		offset = -1
	}
	c.Replace(1, lua.LNumber(offset))
	return count + 1
}

type unpacker struct {
	call
	rest string
}

func (u *unpacker) read(n uint64) (part string) {
	if n > uint64(len(u.rest)) {
		u.fail("Missing bytes in input.")
	}
	part = u.rest[:n]
	u.rest = u.rest[n:]
	return part
}

func (u *unpacker) unsigned(width uint64) uint64 { return readUnsigned(u.read(width), bigEndian) }

func (u *unpacker) unpack(depth int) lua.LValue {
	u.poll()
	if depth > maxDataDepth {
		u.failAtLimit("stack overflow (MessagePack is nested too deeply)")
	}
	kind := u.unsigned(1)
	switch {
	case int8(kind) >= -32:
		return lua.LNumber(int8(kind))
	case kind < packFixStr:
		return u.unpackTable(kind%16, kind < packFixArray, depth)
	case kind < packNil:
		return u.substring(u.read(kind - packFixStr))
	}
	switch kind {
	case packNil:
	case packFalse, packTrue:
		return lua.LBool(kind == packTrue)
	case packFloat32:
		return lua.LNumber(math.Float32frombits(uint32(u.unsigned(4))))
	case packFloat64:
		return lua.LNumber(math.Float64frombits(u.unsigned(8)))
	case packUint8, packUint8 + 1, packUint8 + 2, packUint8 + 3:
		return lua.LNumber(int64(u.unsigned(1 << (kind - packUint8))))
	case packInt8, packInt8 + 1, packInt8 + 2, packInt8 + 3:
		return lua.LNumber(readSigned(u.read(1<<(kind-packInt8)), bigEndian))
	case packStr8, packStr8 + 1, packStr8 + 2:
		return u.substring(u.read(u.unsigned(1 << (kind - packStr8))))
	case packArray16, packArray16 + 1, packMap16, packMap16 + 1:
		return u.unpackTable(u.unsigned(2<<(kind%2)), kind >= packMap16, depth)
	default:
		u.fail("Bad data format in input.")
	}
	return lua.LNil
}

func (u *unpacker) unpackTable(count uint64, keyed bool, depth int) lua.LValue {
	t := u.newTable(0)
	for i := range int(count) {
		if keyed {
			key := u.unpack(depth + 1)
			u.rawSet(t, key, u.unpack(depth+1))
		} else if v := u.unpack(depth + 1); v != lua.LNil {
			// Extend the table's array part over any nils before this element, so that the list's length includes the
			// element.
			u.charge((i+1-len(arrayOf(t)))*slotBytes + boxBytes)
			t.RawSetInt(i+1, v)
		}
	}
	return t
}
