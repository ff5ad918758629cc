package script

import (
	"math"
	"strconv"
	"strings"
)

// normalize rewrites a script's source to hide the differences between the lexers of gopher-lua and Lua 5.1.
// gopher-lua's lexer knows fewer kinds of white space, mistakes "--[=" for the start of a long comment, and accepts
// decimal escapes above 255. Line numbers do not change. An unfinished string or comment is left for the lexer to
// report.
func normalize(source string) string {
	var out strings.Builder
	for at := 0; at < len(source); {
		rest, n := source[at:], 1
		switch {
		case rest[0] == '\f', rest[0] == '\v':
			out.WriteByte(' ')
		case rest[0] == '"', rest[0] == '\'':
			n = quotedLength(source, at)
			out.WriteString(rest[:n])
		case strings.HasPrefix(rest, "--") && openingBracket(rest[2:]) == "":
			n = strings.IndexAny(rest, "\r\n")
			if n < 0 {
				n = len(rest)
			}
			out.WriteString("--")
		case rest[0] == '[':
			n = bracketLength(rest)
			out.WriteString(rest[:n])
		default:
			out.WriteByte(rest[0])
		}
		at += n
	}
	return out.String()
}

// quotedLength returns the length of the quoted string that begins at source[start], and checks the string's escapes.
func quotedLength(source string, start int) int {
	for i := start + 1; i < len(source); i++ {
		switch source[i] {
		case source[start]:
			return i + 1 - start
		case '\\':
			escape := source[i:min(i+4, len(source))]
			if code, err := strconv.Atoi(escape[1:]); err == nil && code > math.MaxUint8 {
				refuse(1+strings.Count(source[:i], "\n"), "escape sequence too large near '%s'", escape)
			}
			i++
		}
	}
	return len(source) - start
}

// bracketLength returns the length of the Lua long string or long comment at the start of s, such as [[text]]. It
// returns 1 if s starts with an ordinary "[".
func bracketLength(s string) int {
	opening := openingBracket(s)
	if opening == "" {
		return 1
	}
	_, after, _ := strings.Cut(s, strings.ReplaceAll(opening, "[", "]"))
	return len(s) - len(after)
}

// openingBracket returns the prefix "[[", "[=[", "[==[" and so on, or "".
func openingBracket(s string) string {
	rest, first := strings.CutPrefix(s, "[")
	rest, second := strings.CutPrefix(strings.TrimLeft(rest, "="), "[")
	if !first || !second {
		return ""
	}
	return s[:len(s)-len(rest)]
}
