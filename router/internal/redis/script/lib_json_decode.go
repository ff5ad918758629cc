package script

import (
	"regexp"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
)

// jsonDecoder implements cjson.decode for scripts. It cannot use encoding/json, because scripts rely on two
// properties of cjson: strings need not be valid UTF-8, and a number is anything that C's strtod accepts.
type jsonDecoder struct {
	call
	input  string
	offset int
	buf    []byte

	// These fields describe the current token. "kind" is the token's name, as cjson's error messages spell it. For an
	// invalid token, it describes the problem instead.
	kind   string
	start  int
	scalar lua.LValue
}

var (
	jsonPunctuation = [256]string{
		0: "T_END", '{': "T_OBJ_BEGIN", '}': "T_OBJ_END", '[': "T_ARR_BEGIN", ']': "T_ARR_END", ':': "T_COLON", ',': "T_COMMA",
	}
	strtodPrefix   = regexp.MustCompile(`^(?i)[-+]?(?:0x[0-9a-f]+|\d+\.?\d*(?:e[-+]?\d+)?|inf(?:inity)?|nan)`)
	extendedNumber = regexp.MustCompile(`^(?i)(?:\+|-?(?:0[x\d]|inf|nan))`)
)

func jsonDecode(c call) int {
	c.require(c.GetTop() == 1, 1, "expected 1 argument")
	d := jsonDecoder{call: c, input: c.text(1)}
	if len(d.input) >= 2 && (d.input[0] == 0 || d.input[1] == 0) {
		c.fail("JSON parser does not support UTF-16 or UTF-32")
	}
	d.advance()
	v := d.decode(1)
	d.expect("T_END", "the end")
	return c.results(v)
}

func (d *jsonDecoder) expect(kind, description string) {
	if d.kind != kind {
		d.fail("Expected %s but found %s at character %d", description, d.kind, d.start+1)
	}
	d.advance()
}

func (d *jsonDecoder) decode(depth int) lua.LValue {
	if v := d.scalar; v != nil {
		d.advance()
		return v
	}
	begin, end := "T_ARR_BEGIN", "T_ARR_END"
	afterElement := "comma or array end"
	object := d.kind == "T_OBJ_BEGIN"
	if object {
		begin, end = "T_OBJ_BEGIN", "T_OBJ_END"
		afterElement = "comma or object end"
	}
	if d.kind == begin && depth > min(d.json.decodeDepth, maxDataDepth) {
		d.fail("Found too many nested data structures (%d) at character %d", depth, d.offset)
	}
	d.expect(begin, "value")
	t := d.newTable(0)
	for i := 1; d.kind != end; i++ {
		if i > 1 {
			d.expect("T_COMMA", afterElement)
		}
		key := d.scalar
		if object {
			d.expect("T_STRING", "object key string")
			d.expect("T_COLON", "colon")
		} else {
			key = lua.LNumber(i)
		}
		d.rawSet(t, key, d.decode(depth+1))
	}
	d.advance()
	return t
}

func (d *jsonDecoder) advance() {
	rest := strings.TrimLeft(d.input[d.offset:], " \t\r\n")
	d.start = len(d.input) - len(rest)
	switch {
	case rest == "":
		d.token("T_END", 0, nil)
	case jsonPunctuation[rest[0]] != "":
		d.token(jsonPunctuation[rest[0]], 1, nil)
	case rest[0] == '"':
		d.scanString(rest)
	case strings.HasPrefix(rest, "true"):
		d.token("T_BOOLEAN", 4, lua.LTrue)
	case strings.HasPrefix(rest, "false"):
		d.token("T_BOOLEAN", 5, lua.LFalse)
	case strings.HasPrefix(rest, "null"):
		d.token("T_NULL", 4, jsonNull)
	default:
		const maxNumberBytes = 1024
		digits := strtodPrefix.FindString(span(rest, 1, maxNumberBytes))
		if n, ok := parseNumber(digits); ok && (d.json.decodeInvalid == "on" || !extendedNumber.MatchString(digits)) {
			d.token("T_NUMBER", len(digits), lua.LNumber(n))
		} else if inSet(rest[0], "[%d+-]") {
			d.token("invalid number", 0, nil)
		} else {
			d.token("invalid token", 0, nil)
		}
	}
}

func (d *jsonDecoder) token(kind string, length int, scalar lua.LValue) {
	d.kind = kind
	d.offset = d.start + length
	d.scalar = scalar
}

func (d *jsonDecoder) scanString(s string) {
	d.buf = d.buf[:0]
	i, problem := 1, ""
	for problem == "" {
		plain := i
		for i < len(s) && s[i] != '"' && s[i] != '\\' && s[i] != 0 {
			i++
		}
		d.buf = d.grow(d.write(d.buf, s[plain:i]), utf8.UTFMax)
		switch {
		case i == len(s) || s[i] == 0:
			problem = "unexpected end of string"
		case s[i] == '"':
			d.token("T_STRING", i+1, d.newString(d.buf))
			return
		case strings.HasPrefix(s[i:], `\u`):
			r, length := unicodeEscape(s[i:])
			if length == 0 {
				problem = "invalid unicode escape code"
			}
			d.buf = utf8.AppendRune(d.buf, r)
			i += length
		case i+1 < len(s) && strings.IndexByte(escapeLetters, s[i+1]) >= 0:
			d.buf = append(d.buf, escapedBytes[strings.IndexByte(escapeLetters, s[i+1])])
			i += 2
		default:
			problem = "invalid escape code"
		}
	}
	d.start += i
	d.token(problem, 0, nil)
}

// unicodeEscape reads \uXXXX or a surrogate pair. The length is 0 if there is neither.
func unicodeEscape(s string) (r rune, length int) {
	unit := func(s string) rune {
		if n, err := strconv.ParseUint(span(s, 3, 6), 16, 16); err == nil && len(s) >= 6 && s[:2] == `\u` {
			return rune(n)
		}
		return -1
	}
	r = unit(s)
	if r < 0 {
		return 0, 0
	}
	if !utf16.IsSurrogate(r) {
		return r, 6
	}
	r = utf16.DecodeRune(r, unit(s[6:]))
	if r == utf8.RuneError {
		return 0, 0
	}
	return r, 12
}
