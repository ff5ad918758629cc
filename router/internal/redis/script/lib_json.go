package script

import (
	"fmt"
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

var jsonNull lua.LValue = &lua.LUserData{Metatable: lua.LNil}

// jsonOptions are the settings of cjson. They last for one run.
type jsonOptions struct {
	encodeDepth, decodeDepth, digits, sparseRatio, sparseSafe int
	// Each of these settings is "on" or "off". The field encodeInvalid may also be "null".
	encodeInvalid, decodeInvalid, sparseConvert, keepBuffer string
}

var defaultJSONOptions = jsonOptions{
	encodeDepth: maxDataDepth, decodeDepth: maxDataDepth, digits: luaDigits, sparseRatio: 2, sparseSafe: 10,
	encodeInvalid: "off", decodeInvalid: "on", sparseConvert: "off", keepBuffer: "on",
}

// escapedBytes are the bytes that JSON writes as a backslash and one character. escapeLetters has those characters,
// in the same order.
const (
	escapedBytes  = "\"\\/\b\f\n\r\t"
	escapeLetters = `"\/bfnrt`
)

func jsonLibrary() *lua.LTable {
	t := library(functions{
		"encode":                  jsonEncode,
		"decode":                  jsonDecode,
		"encode_max_depth":        func(c call) int { return c.integerOption(1, &c.json.encodeDepth, 1, math.MaxInt32) },
		"decode_max_depth":        func(c call) int { return c.integerOption(1, &c.json.decodeDepth, 1, math.MaxInt32) },
		"encode_number_precision": func(c call) int { return c.integerOption(1, &c.json.digits, 1, luaDigits) },
		"encode_invalid_numbers":  func(c call) int { return c.switchOption(&c.json.encodeInvalid) },
		"decode_invalid_numbers":  func(c call) int { return c.switchOption(&c.json.decodeInvalid) },
		"encode_keep_buffer":      func(c call) int { return c.switchOption(&c.json.keepBuffer) },
		"encode_sparse_array": func(c call) int {
			c.SetTop(3)
			return c.switchOption(&c.json.sparseConvert) +
				c.integerOption(2, &c.json.sparseRatio, 0, math.MaxInt32) + c.integerOption(3, &c.json.sparseSafe, 0, math.MaxInt32)
		},
	})
	t.RawSetString("null", jsonNull)
	return t
}

func (c call) integerOption(arg int, option *int, low, high int) int {
	n := c.integerOr(arg, *option)
	c.require(n >= low && n <= high, 1, fmt.Sprintf("expected integer between %d and %d", low, high))
	*option = n
	return c.results(lua.LNumber(n))
}

func (c call) switchOption(option *string) int {
	switch c.Get(1) {
	case lua.LNil:
	case lua.LTrue, lua.LString("on"):
		*option = "on"
	case lua.LFalse, lua.LString("off"):
		*option = "off"
	default:
		c.require(c.text(1) == "null" && option == &c.json.encodeInvalid, 1, "invalid option '"+c.text(1)+"'")
		*option = "null"
	}
	if *option == "null" {
		return c.results(lua.LString("null"))
	}
	return c.results(lua.LBool(*option == "on"))
}

func jsonEncode(c call) int {
	c.require(c.GetTop() == 1, 1, "expected 1 argument")
	return c.results(c.newString(c.appendJSON(nil, c.Get(1), 1)))
}

func (c call) appendJSON(buf []byte, v lua.LValue, depth int) []byte {
	switch v := v.(type) {
	case lua.LString:
		return c.appendJSONString(buf, string(v))
	case lua.LBool:
		return c.write(buf, v.String())
	case lua.LNumber:
		if finite(float64(v)) || c.json.encodeInvalid == "on" {
			return c.write(buf, strings.Replace(formatNumber(float64(v), c.json.digits), "-nan", "nan", 1))
		}
		if c.json.encodeInvalid == "off" {
			c.fail("Cannot serialise number: must not be NaN or Inf")
		}
	case *lua.LTable:
		if depth > min(c.json.encodeDepth, maxDataDepth) {
			c.fail("Cannot serialise, excessive nesting (%d)", depth)
		}
		return c.appendJSONTable(buf, v, depth+1)
	case *lua.LFunction:
		c.fail("Cannot serialise function: type not supported")
	}
	return c.write(buf, "null")
}

func (c call) appendJSONTable(buf []byte, t *lua.LTable, depth int) []byte {
	count, length := shape(t)
	sparse := c.json.sparseRatio > 0 && length > count*c.json.sparseRatio && length > c.json.sparseSafe
	if sparse && c.json.sparseConvert == "off" {
		c.fail("Cannot serialise table: excessively sparse array")
	}
	separator := ""
	if length > 0 && !sparse {
		buf = c.write(buf, "[")
		for i := range length {
			buf = c.write(buf, separator)
			buf = c.appendJSON(buf, element(t, i+1), depth)
			separator = ","
		}
		return c.write(buf, "]")
	}
	buf = c.write(buf, "{")
	for k, v := range entries(t) {
		name, ok := toString(k)
		if !ok {
			c.fail("Cannot serialise %s: table key must be a number or string", k.Type())
		}
		buf = c.write(buf, separator)
		buf = c.appendJSONString(buf, name)
		separator = ","
		buf = c.write(buf, ":")
		buf = c.appendJSON(buf, v, depth)
	}
	return c.write(buf, "}")
}

func (c call) appendJSONString(buf []byte, s string) []byte {
	buf = c.write(buf, `"`)
	copied := 0
	for i, b := range []byte(s) {
		if b >= ' ' && b != '"' && b != '\\' && b != '/' && b != 0x7f {
			continue
		}
		buf = c.write(buf, s[copied:i])
		buf = c.grow(buf, len(`\u0000`))
		copied = i + 1
		if n := strings.IndexByte(escapedBytes, b); n >= 0 {
			buf = append(buf, '\\', escapeLetters[n])
		} else {
			buf = fmt.Appendf(buf, `\u%04x`, b)
		}
	}
	return c.write(c.write(buf, s[copied:]), `"`)
}
