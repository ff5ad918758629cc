package script

import (
	"math"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

type byteOrder bool

const (
	littleEndian byteOrder = false
	bigEndian    byteOrder = true
)

var fieldSizes = map[byte]int{'x': 1, 'b': 1, 'B': 1, 'h': 2, 'H': 2, 'l': 8, 'L': 8, 'T': 8, 'f': 4, 'd': 8, 's': 0}

func structLibrary() *lua.LTable {
	return library(functions{"pack": structPack, "unpack": structUnpack, "size": structSize})
}

// structFormat reads the fields of a format string of Lua's struct library. Types have the sizes that C has on
// x86-64.
type structFormat struct {
	call
	rest      string
	order     byteOrder
	alignment int

	kind byte // the format letter of the current field
	size int
}

func (c call) structFormat() *structFormat {
	return &structFormat{call: c, rest: cString(c.text(1)), alignment: 1}
}

func (f *structFormat) nextField() bool {
	for f.rest != "" {
		f.poll()
		f.kind = f.rest[0]
		f.rest = f.rest[1:]
		switch f.kind {
		case ' ':
		case '<':
			f.order = littleEndian
		case '>':
			f.order = bigEndian
		case '!':
			f.alignment = f.count(8)
			if f.alignment == 0 || f.alignment&(f.alignment-1) != 0 {
				f.fail("alignment %d is not a power of 2", f.alignment)
			}
		case 'c':
			f.size = f.count(1)
			return true
		case 'i', 'I':
			f.size = f.count(4)
			if f.size > maxIntegerBytes {
				f.fail("integral size %d is larger than limit of %d", f.size, maxIntegerBytes)
			}
			return true
		default:
			size, known := fieldSizes[f.kind]
			f.require(known, 1, "invalid format option '"+string(f.kind)+"'")
			f.size = size
			return true
		}
	}
	return false
}

func (f *structFormat) count(absent int) (n int) {
	n, f.rest = leadingInteger(f.rest, absent)
	if n > math.MaxInt32 {
		f.fail("integral size overflow")
	}
	return n
}

// padding returns how many bytes must be skipped at the given offset to align the current field.
func (f *structFormat) padding(offset int) int {
	if f.size == 0 || f.kind == 'c' {
		return 0
	}
	unit := min(f.size, f.alignment)
	return (unit - offset&(unit-1)) & (unit - 1)
}

func structPack(c call) int {
	f := c.structFormat()
	// Push an extra nil, so that the error message for a missing argument reports a nil value, as in Redis.
	c.Push(lua.LNil)
	var buf []byte
	for arg := 2; f.nextField(); arg++ {
		buf = append(c.grow(buf, 2*maxIntegerBytes), make([]byte, f.padding(len(buf)))...)
		switch f.kind {
		case 'x':
			buf = append(buf, 0)
			arg--
		case 'f':
			buf = appendInteger(buf, uint64(math.Float32bits(float32(c.number(arg)))), f.size, f.order)
		case 'd':
			buf = appendInteger(buf, math.Float64bits(c.number(arg)), f.size, f.order)
		case 's':
			buf = c.write(c.write(buf, c.text(arg)), "\x00")
		case 'c':
			text := c.text(arg)
			c.require(len(text) >= f.size, arg+1, "string too short")
			if f.size > 0 {
				text = text[:f.size]
			}
			buf = c.write(buf, text)
		default:
			buf = appendInteger(buf, truncateUnsigned(c.number(arg)), f.size, f.order)
		}
	}
	return c.results(c.newString(buf))
}

func structUnpack(c call) int {
	f := c.structFormat()
	data := c.text(2)
	offset := c.integerOr(3, 1) - 1
	c.require(offset != -1, 3, "offset must be 1 or greater")
	arguments := c.GetTop()
	for ; f.nextField(); offset += f.size {
		offset += f.padding(offset)
		if f.kind == 'c' && f.size == 0 {
			if _, ok := toNumber(c.Get(-1)); !ok || c.GetTop() == arguments {
				c.fail("format 'c0' needs a previous size")
			}
			f.size = c.integer(c.GetTop())
			c.Pop(1)
		}
		c.require(offset >= 0 && f.size >= 0 && offset+f.size <= len(data), 2, "data string too short")
		switch field := data[offset : offset+f.size]; f.kind {
		case 'x':
		case 'f':
			c.Push(lua.LNumber(math.Float32frombits(uint32(readUnsigned(field, f.order)))))
		case 'd':
			c.Push(lua.LNumber(math.Float64frombits(readUnsigned(field, f.order))))
		case 'c':
			c.Push(c.substring(field))
		case 's':
			text, _, ended := strings.Cut(data[offset:], "\x00")
			if !ended {
				c.fail("unfinished string in data")
			}
			c.Push(c.substring(text))
			f.size = len(text) + 1
		case 'b', 'h', 'i', 'l':
			c.Push(lua.LNumber(readSigned(field, f.order)))
		default:
			c.Push(lua.LNumber(readUnsigned(field, f.order)))
		}
	}
	c.Push(lua.LNumber(offset + 1))
	return c.GetTop() - arguments
}

func structSize(c call) int {
	size := 0
	for f := c.structFormat(); f.nextField(); size += f.padding(size) + f.size {
		c.require(f.kind != 's', 1, "option 's' has no fixed size")
		c.require(f.kind != 'c' || f.size > 0, 1, "option 'c0' has no fixed size")
	}
	return c.results(lua.LNumber(size))
}

func appendInteger(buf []byte, n uint64, width int, order byteOrder) []byte {
	for i := range width {
		buf = append(buf, byte(n>>(8*i)))
	}
	if order == bigEndian {
		slices.Reverse(buf[len(buf)-width:])
	}
	return buf
}

func readUnsigned(field string, order byteOrder) (n uint64) {
	for i, b := range []byte(field) {
		if order == bigEndian {
			i = len(field) - 1 - i
		}
		n |= uint64(b) << (8 * i)
	}
	return n
}

func readSigned(field string, order byteOrder) int64 {
	unused := max(64-8*len(field), 0)
	return int64(readUnsigned(field, order)) << unused >> unused
}
