package script

import (
	"fmt"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

func stringLibrary() *lua.LTable {
	return library(functions{
		"byte":    stringByte,
		"char":    stringChar,
		"find":    stringFind,
		"format":  stringFormat,
		"gfind":   stringGmatch,
		"gmatch":  stringGmatch,
		"gsub":    stringGsub,
		"len":     func(c call) int { return c.results(lua.LNumber(len(c.text(1)))) },
		"lower":   changeCase('A', 'Z'),
		"match":   stringMatch,
		"rep":     stringRep,
		"reverse": stringReverse,
		"sub":     func(c call) int { return c.results(c.substring(span(c.text(1), c.integer(2), c.integerOr(3, -1)))) },
		"upper":   changeCase('a', 'z'),
	})
}

// absolute converts a negative position, which counts from the end of s, to a position that counts from the start.
func absolute(s string, i int) int {
	if i < 0 {
		return max(len(s)+i+1, 0)
	}
	return i
}

func span(s string, first, last int) string {
	first = max(absolute(s, first), 1)
	last = min(absolute(s, last), len(s))
	if first > last {
		return ""
	}
	return s[first-1 : last]
}

func stringByte(c call) int {
	s, first := c.text(1), c.integerOr(2, 1)
	s = span(s, first, c.integerOr(3, first))
	if len(s) > maxResults {
		c.fail("stack overflow (string slice too long)")
	}
	for _, b := range []byte(s) {
		c.Push(lua.LNumber(b))
	}
	return len(s)
}

func stringChar(c call) int {
	buf := make([]byte, c.GetTop())
	for i := range buf {
		n := c.integer(i + 1)
		c.require(n >= 0 && n <= 255, i+1, "invalid value")
		buf[i] = byte(n)
	}
	return c.results(c.newString(buf))
}

func changeCase(first, last byte) func(call) int {
	return func(c call) int {
		buf := c.write(nil, c.text(1))
		for i, b := range buf {
			if b >= first && b <= last {
				buf[i] ^= 'a' - 'A'
			}
		}
		return c.results(c.newString(buf))
	}
}

func stringRep(c call) int {
	s, n := c.text(1), max(c.integer(2), 0)
	c.charge(int(min(float64(len(s))*float64(n), 1<<60)))
	return c.results(lua.LString(strings.Repeat(s, n)))
}

func stringReverse(c call) int {
	buf := c.write(nil, c.text(1))
	slices.Reverse(buf)
	return c.results(c.newString(buf))
}

func stringFormat(c call) int {
	var buf []byte
	for format, arg := c.text(1), 1; ; {
		plain, rest, found := strings.Cut(format, "%")
		buf = c.write(buf, plain)
		if !found {
			return c.results(c.newString(buf))
		}
		format, found = strings.CutPrefix(rest, "%")
		if found {
			buf = c.write(buf, "%")
			continue
		}
		arg++
		c.require(arg <= c.GetTop(), arg, "no value")
		var d directive
		d, format = c.parseDirective(rest)
		if d.verb == "q" {
			buf = c.appendQuoted(buf, c.text(arg))
		} else {
			buf = c.write(buf, c.formatArgument(d, arg))
		}
	}
}

// directive is a conversion specification of C's printf, such as "%5.2f".
type directive struct {
	flags, verb      string
	width, precision int // precision is -1 if absent
}

func (c call) parseDirective(format string) (d directive, rest string) {
	rest = strings.TrimLeft(format, "-+ #0")
	d.flags = format[:len(format)-len(rest)]
	if len(d.flags) > 5 {
		c.fail("invalid format (repeated flags)")
	}
	d.width, rest = leadingInteger(rest, 0)
	d.precision = -1
	if after, ok := strings.CutPrefix(rest, "."); ok {
		d.precision, rest = leadingInteger(after, 0)
	}
	if max(d.width, d.precision) > 99 {
		c.fail("invalid format (width or precision too long)")
	}
	d.verb = span(rest, 1, 1)
	return d, rest[len(d.verb):]
}

// leadingInteger parses the digits at the start of s, and caps the number at 2^40. If s does not start with a digit,
// it returns its second argument as the default.
func leadingInteger(s string, absent int) (n int, rest string) {
	for rest = s; rest != "" && inClass(rest[0], 'd'); rest = rest[1:] {
		n = min(10*n+int(rest[0]-'0'), 1<<40)
	}
	if len(rest) == len(s) {
		return absent, s
	}
	return n, rest
}

func (c call) formatArgument(d directive, arg int) string {
	switch d.verb {
	case "c":
		return cString(d.pad(string([]byte{byte(c.integer(arg))})))
	case "d", "i":
		return d.sprint("d", truncate(c.number(arg)))
	case "u", "o", "x", "X":
		return d.unsigned(truncateUnsigned(c.number(arg)))
	case "e", "E", "f", "g", "G":
		n := c.number(arg)
		if !finite(n) {
			return d.pad(formatNumber(n, 0))
		}
		if d.precision < 0 {
			d.precision = 6
		}
		return d.sprint(d.verb, n)
	case "s":
		s := c.text(arg)
		if d.precision < 0 && len(s) >= 100 { // Lua copies such long strings whole, zero bytes included
			return s
		}
		return d.pad(cString(span(s, 1, d.precision)))
	}
	c.fail("invalid option '%%%s' to 'format'", d.verb)
	return ""
}

// unsigned formats n as C's printf does. Unlike Go's fmt, it prints no sign, omits 0x for zero, and counts 0x towards
// the width.
func (d directive) unsigned(n uint64) string {
	d.flags = strings.ReplaceAll(strings.ReplaceAll(d.flags, "+", ""), " ", "")
	zeroPadded := d.precision < 0 && strings.Contains(d.flags, "0") && !strings.Contains(d.flags, "-")
	if n == 0 {
		d.flags = strings.ReplaceAll(d.flags, "#", "")
	} else if zeroPadded && strings.Contains(d.flags, "#") && strings.EqualFold(d.verb, "x") {
		d.width = max(d.width-len("0x"), 0)
	}
	return d.sprint(strings.Replace(d.verb, "u", "d", 1), n)
}

func (d directive) sprint(verb string, n any) string {
	if d.precision < 0 {
		return fmt.Sprintf("%"+d.flags+"*"+verb, d.width, n)
	}
	return fmt.Sprintf("%"+d.flags+"*.*"+verb, d.width, d.precision, n)
}

// pad fills s with spaces to the directive's width. It counts bytes as C does, whereas fmt would count runes.
func (d directive) pad(s string) string {
	padding := strings.Repeat(" ", max(d.width-len(s), 0))
	if strings.Contains(d.flags, "-") {
		return s + padding
	}
	return padding + s
}

func (c call) appendQuoted(buf []byte, s string) []byte {
	buf = c.write(buf, `"`)
	for _, b := range []byte(s) {
		buf = c.grow(buf, 4)
		switch b {
		case '"', '\\', '\n':
			buf = append(buf, '\\', b)
		case '\r':
			buf = append(buf, `\r`...)
		case 0:
			buf = append(buf, `\000`...)
		default:
			buf = append(buf, b)
		}
	}
	return c.write(buf, `"`)
}

// searchStart returns the offset at which string.find and string.match begin to search.
func (c call) searchStart(s string) int { return min(max(absolute(s, c.integerOr(3, 1))-1, 0), len(s)) }

func stringFind(c call) int {
	s, pattern := c.text(1), c.text(2)
	from := c.searchStart(s)
	if lua.LVAsBool(c.Get(4)) || !strings.ContainsAny(cString(pattern), "^$*+?.([%-") {
		return c.findPlain(s, pattern, from)
	}
	m := c.newMatcher(s, pattern)
	if !m.search(from) {
		return c.results(lua.LNil)
	}
	return c.results(lua.LNumber(m.start+1), lua.LNumber(m.end)) + m.pushCaptures(0)
}

// findPlain is string.find without patterns. It searches only for the first 32 bytes of the wanted text, and then
// compares the rest. Each search is thus quick, and between searches findPlain checks whether the script must stop.
func (c call) findPlain(s, part string, from int) int {
	for ; ; from++ {
		c.poll()
		i := strings.Index(s[from:], span(part, 1, 32))
		if i < 0 {
			return c.results(lua.LNil)
		}
		from += i
		if strings.HasPrefix(s[from:], part) {
			return c.results(lua.LNumber(from+1), lua.LNumber(from+len(part)))
		}
	}
}

func stringMatch(c call) int {
	m := c.newMatcher(c.text(1), c.text(2))
	if !m.search(c.searchStart(m.subject)) {
		return c.results(lua.LNil)
	}
	return m.pushCaptures(1)
}

func stringGmatch(c call) int {
	s := c.text(1)
	pattern := c.text(2)
	from := 0
	next := native("gmatch", func(c call) int {
		m := matcher{call: c, subject: s, pattern: cString(pattern)}
		if !m.search(from) {
			return 0
		}
		from = max(m.end, m.start+1)
		return m.pushCaptures(1)
	})
	// Attach the searched string and the pattern to the iterator as Lua upvalues. Otherwise the measurement of the
	// script's memory would miss these two strings.
	c.charge(functionBytes + 2*upvalueBytes)
	return c.results(c.NewClosure(next.GFunction, c.Get(1), c.Get(2)))
}

func stringGsub(c call) int {
	m := c.newMatcher(c.text(1), c.text(2))
	with := c.Get(3)
	limit := c.integerOr(4, len(m.subject)+1)
	c.require(lua.LVCanConvToString(with) || with.Type() == lua.LTTable || with.Type() == lua.LTFunction, 3, "string/function/table expected")
	if m.anchored {
		limit = min(limit, 1)
	}
	var buf []byte
	count, copied := 0, 0
	for from := 0; count < limit && m.search(from); count++ {
		buf = m.appendReplacement(c.write(buf, m.subject[copied:m.start]), with)
		copied = m.end
		from = max(m.end, m.start+1)
	}
	return c.results(c.newString(c.write(buf, m.subject[copied:])), lua.LNumber(count))
}

func (m *matcher) appendReplacement(buf []byte, with lua.LValue) []byte {
	if template, ok := toString(with); ok {
		return m.expand(buf, template)
	}
	var v lua.LValue
	scratch := m.scratch
	if with.Type() == lua.LTTable {
		v = m.index(with, m.copyCapture(0))
	} else {
		m.Push(with)
		m.Call(m.pushCaptures(1), 1)
		v = m.Get(-1)
		m.Pop(1)
	}
	m.scratch = scratch
	text, ok := toString(v)
	if lua.LVIsFalse(v) {
		text = m.subject[m.start:m.end]
	} else if !ok {
		m.fail("invalid replacement value (a %s)", v.Type())
	}
	return m.write(buf, text)
}

func (m *matcher) expand(buf []byte, template string) []byte {
	for {
		plain, rest, found := strings.Cut(template, "%")
		buf = m.write(buf, plain)
		switch {
		case !found:
			return buf
		case rest == "":
			return m.write(buf, "\x00")
		case rest[0] == '0':
			buf = m.write(buf, m.subject[m.start:m.end])
		case inClass(rest[0], 'd'):
			buf = m.write(buf, display(m.capture(int(rest[0]-'1'))))
		default:
			buf = m.write(buf, rest[:1])
		}
		template = rest[1:]
	}
}
