package script

import (
	"bytes"
	"strconv"

	lua "github.com/yuin/gopher-lua"
)

const (
	headerBytes = 32 // enough for a RESP type byte, a number and CRLF
	crlf        = "\r\n"
)

// replyReader converts the reply of a command to a Lua value. The reply is the
// router's own, so it is well formed.
type replyReader struct {
	call
	rest []byte
}

func (r *replyReader) read() lua.LValue {
	kind := r.rest[0]
	var line []byte
	line, r.rest, _ = bytes.Cut(r.rest[1:], []byte(crlf))
	switch kind {
	case '+':
		return r.tableOf("ok", r.newString(line))
	case '-':
		return r.tableOf("err", r.newString(line))
	case '_':
		return lua.LNil
	case '#':
		return lua.LBool(line[0] == 't')
	case '(':
		return r.tableOf("big_number", r.newString(line))
	}
	n, ok := parseDigits(line)
	if !ok {
		n, _ = parseNumber(string(line))
	}
	switch {
	case kind == ':':
		return lua.LNumber(n)
	case kind == ',':
		return r.tableOf("double", lua.LNumber(n))
	case n < 0:
		return lua.LFalse
	case kind == '$' || kind == '=':
		return r.readString(kind, int(n))
	}
	return r.readAggregate(kind, int(n))
}

func (r *replyReader) readString(kind byte, n int) lua.LValue {
	text := r.rest[:n]
	r.rest = r.rest[n+len(crlf):]
	if kind == '$' {
		return r.newString(text)
	}
	format, text, _ := bytes.Cut(text, []byte(":"))
	t := r.tableOf("string", r.newString(text))
	r.rawSet(t, lua.LString("format"), r.newString(format))
	return r.tableOf("verbatim_string", t)
}

func (r *replyReader) readAggregate(kind byte, n int) lua.LValue {
	t := r.newTable(n)
	switch kind {
	case '%':
		for range n {
			r.rawSet(t, r.read(), r.read())
		}
		return r.tableOf("map", t)
	case '~':
		for range n {
			r.rawSet(t, r.read(), lua.LTrue)
		}
		return r.tableOf("set", t)
	}
	for i := range n {
		t.RawSetInt(i+1, r.read())
	}
	return t
}

func (c call) appendReply(buf []byte, v lua.LValue, depth int) []byte {
	buf = c.grow(buf, headerBytes)
	if depth > maxDataDepth {
		return appendLine(buf, '-', "ERR reached lua stack limit")
	}
	switch v := v.(type) {
	case lua.LString:
		return c.appendBulk(buf, '$', string(v))
	case lua.LNumber:
		return appendHeader(buf, ':', truncate(float64(v)))
	case *lua.LTable:
		return c.appendTable(buf, v, depth+1)
	case lua.LBool:
		switch {
		case c.proto == 3 && c.req.Proto == 3:
			return appendLine(buf, '#', v.String()[:1])
		case bool(v):
			return appendHeader(buf, ':', 1)
		case c.proto == 3:
			return appendHeader(buf, ':', 0)
		}
	}
	if c.req.Proto == 3 {
		return appendLine(buf, '_', "")
	}
	return appendHeader(buf, '$', -1)
}

func (c call) appendTable(buf []byte, t *lua.LTable, depth int) []byte {
	if text, ok := t.RawGetString("err").(lua.LString); ok {
		return appendLine(c.grow(buf, len(text)+headerBytes), '-', cString(string(text)))
	}
	if text, ok := t.RawGetString("ok").(lua.LString); ok {
		return appendLine(c.grow(buf, len(text)+headerBytes), '+', cString(string(text)))
	}
	if n, ok := t.RawGetString("double").(lua.LNumber); ok {
		return c.appendNumeral(buf, ',', formatNumber(float64(n), exactDigits))
	}
	if digits, ok := t.RawGetString("big_number").(lua.LString); ok {
		return c.appendNumeral(buf, '(', string(digits))
	}
	if verbatim, ok := t.RawGetString("verbatim_string").(*lua.LTable); ok {
		format, hasFormat := verbatim.RawGetString("format").(lua.LString)
		if text, ok := verbatim.RawGetString("string").(lua.LString); ok && hasFormat {
			if c.req.Proto == 3 {
				return c.appendBulk(buf, '=', string((format + "   ")[:3]+":"+text))
			}
			return c.appendBulk(buf, '$', string(text))
		}
	}
	if members, ok := t.RawGetString("map").(*lua.LTable); ok {
		return c.appendMembers(buf, '%', members, depth)
	}
	if members, ok := t.RawGetString("set").(*lua.LTable); ok {
		return c.appendMembers(buf, '~', members, depth)
	}
	n := 0
	for t.RawGetInt(n+1) != lua.LNil {
		n++
	}
	buf = appendHeader(buf, '*', int64(n))
	for i := range n {
		buf = c.appendReply(buf, t.RawGetInt(i+1), depth)
	}
	return buf
}

func (c call) appendMembers(buf []byte, kind byte, t *lua.LTable, depth int) []byte {
	n, _ := shape(t)
	switch {
	case c.req.Proto == 3:
		buf = appendHeader(buf, kind, int64(n))
	case kind == '%':
		buf = appendHeader(buf, '*', int64(2*n))
	default:
		buf = appendHeader(buf, '*', int64(n))
	}
	for k, v := range entries(t) {
		buf = c.appendReply(buf, k, depth)
		if kind == '%' {
			buf = c.appendReply(buf, v, depth)
		}
	}
	return buf
}

// appendNumeral appends a double or a big number. RESP2 lacks these types, so a RESP2 client gets a bulk string.
func (c call) appendNumeral(buf []byte, kind byte, text string) []byte {
	buf = c.grow(buf, len(text)+headerBytes)
	if c.req.Proto == 3 {
		return appendLine(buf, kind, text)
	}
	return appendUnbroken(appendHeader(buf, '$', int64(len(text))), text)
}

func (c call) appendBulk(buf []byte, kind byte, text string) []byte {
	buf = appendHeader(c.grow(buf, len(text)+headerBytes), kind, int64(len(text)))
	return append(append(buf, text...), crlf...)
}

func appendHeader(buf []byte, kind byte, n int64) []byte {
	return append(strconv.AppendInt(append(buf, kind), n, 10), crlf...)
}

func appendLine(buf []byte, kind byte, text string) []byte {
	return appendUnbroken(append(buf, kind), text)
}

// appendUnbroken appends the text and a CRLF. It replaces line breaks in the text with spaces, because a script could
// use them to forge further replies.
func appendUnbroken(buf []byte, text string) []byte {
	for _, b := range []byte(text) {
		if b == '\r' || b == '\n' {
			b = ' '
		}
		buf = append(buf, b)
	}
	return append(buf, crlf...)
}
