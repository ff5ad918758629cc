package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// These special values of capture.end mark a capture that is not closed yet, and the position capture "()".
const (
	openCapture     = -1
	positionCapture = -2
)

// matcher matches Lua patterns by backtracking. That can take exponential time, so every step calls poll to check
// whether the run must stop.
type matcher struct {
	call
	subject, pattern string
	anchored         bool

	start, end int // the offsets of the last match in the subject
	captures   []capture
}

type capture struct{ start, end int }

func (c call) newMatcher(subject, pattern string) *matcher {
	m := &matcher{call: c, subject: subject}
	m.pattern, m.anchored = strings.CutPrefix(cString(pattern), "^")
	return m
}

func (m *matcher) search(from int) bool {
	for m.start = from; m.start <= len(m.subject); m.start++ {
		m.captures = m.captures[:0]
		if found := m.match(m.start, m.pattern, 0); found || m.anchored {
			return found
		}
	}
	return false
}

// match reports whether the pattern p matches the subject at offset i, and sets m.end if so. Within its loop, i
// becomes -1 when a part of the pattern does not match.
func (m *matcher) match(i int, p string, depth int) bool {
	depth++
	if depth > maxMatchDepth {
		m.failAtLimit("pattern too complex")
	}
	for i >= 0 {
		m.poll()
		switch {
		case p == "" || p == "$":
			m.end = i
			return p == "" || i == len(m.subject)
		case p[0] == '(':
			return m.open(i, p[1:], depth)
		case p[0] == ')':
			return m.finish(i, p[1:], depth)
		case strings.HasPrefix(p, "%b"):
			i, p = m.balanced(i, p[2:])
		case strings.HasPrefix(p, "%f"):
			i, p = m.frontier(i, p[2:])
		case len(p) > 1 && p[0] == '%' && inClass(p[1], 'd'):
			i = m.backReference(i, int(p[1])-'1')
			p = p[2:]
		default:
			item := m.firstItem(p)
			p = p[len(item):]
			if p != "" && strings.Contains("?*+-", p[:1]) {
				return m.repeat(i, item, p[0], p[1:], depth)
			}
			if !m.accepts(i, item) {
				return false
			}
			i++
		}
	}
	return false
}

func (m *matcher) repeat(i int, item string, quantifier byte, rest string, depth int) bool {
	if quantifier == '-' {
		for ; !m.match(i, rest, depth); i++ {
			if !m.accepts(i, item) {
				return false
			}
		}
		return true
	}
	end := i
	for (quantifier != '?' || end == i) && m.accepts(end, item) {
		end++
	}
	if quantifier == '+' {
		i++
	}
	for end >= i && !m.match(end, rest, depth) {
		end--
	}
	return end >= i
}

func (m *matcher) open(i int, p string, depth int) bool {
	n, kind := len(m.captures), openCapture
	if n == maxCaptures {
		m.fail("too many captures")
	}
	if rest, ok := strings.CutPrefix(p, ")"); ok {
		p, kind = rest, positionCapture
	}
	if m.captures = append(m.captures, capture{i, kind}); m.match(i, p, depth) {
		return true
	}
	m.captures = m.captures[:n]
	return false
}

func (m *matcher) finish(i int, p string, depth int) bool {
	n := len(m.captures) - 1
	for n >= 0 && m.captures[n].end != openCapture {
		n--
	}
	if n < 0 {
		m.fail("invalid pattern capture")
	}
	m.captures[n].end = i
	if m.match(i, p, depth) {
		return true
	}
	m.captures[n].end = openCapture
	return false
}

func (m *matcher) balanced(i int, p string) (next int, rest string) {
	if len(p) < 2 {
		m.fail("unbalanced pattern")
	}
	if m.byteAt(i) != p[0] {
		return -1, ""
	}
	for level := 1; i+1 < len(m.subject); i++ {
		switch m.subject[i+1] {
		case p[1]:
			level--
			if level == 0 {
				return i + 2, p[2:]
			}
		case p[0]:
			level++
		}
	}
	return -1, ""
}

func (m *matcher) frontier(i int, p string) (next int, rest string) {
	if !strings.HasPrefix(p, "[") {
		m.fail("missing '[' after '%%f' in pattern")
	}
	set := m.firstItem(p)
	if inSet(m.byteAt(i-1), set) || !inSet(m.byteAt(i), set) {
		return -1, ""
	}
	return i, p[len(set):]
}

func (m *matcher) byteAt(i int) byte {
	if i < 0 || i >= len(m.subject) {
		return 0
	}
	return m.subject[i]
}

func (m *matcher) backReference(i, n int) int {
	if n < 0 || n >= len(m.captures) || m.captures[n].end == openCapture {
		m.fail("invalid capture index")
	}
	if text, ok := m.capture(n).(lua.LString); ok && strings.HasPrefix(m.subject[i:], string(text)) {
		return i + len(text)
	}
	return -1
}

// firstItem returns the character, class or set at the start of p.
func (m *matcher) firstItem(p string) string {
	switch p[0] {
	case '%':
		if len(p) == 1 {
			m.fail("malformed pattern (ends with '%%')")
		}
		return p[:2]
	case '[':
		first := len(p) - len(strings.TrimPrefix(p[1:], "^"))
		for i := first; i < len(p); i++ {
			if p[i] == '%' {
				i++
			} else if p[i] == ']' && i > first {
				return p[:i+1]
			}
		}
		m.fail("malformed pattern (missing ']')")
	}
	return p[:1]
}

func (m *matcher) accepts(i int, item string) bool {
	switch {
	case i >= len(m.subject):
		return false
	case item[0] == '%':
		return inClass(m.subject[i], item[1])
	case item[0] == '[':
		m.poll()
		return inSet(m.subject[i], item)
	}
	return item == "." || item[0] == m.subject[i]
}

func inSet(b byte, set string) bool {
	set, negated := strings.CutPrefix(set[1:len(set)-1], "^")
	found := false
	for set != "" && !found {
		switch {
		case len(set) > 1 && set[0] == '%':
			found = inClass(b, set[1])
			set = set[2:]
		case len(set) > 2 && set[1] == '-':
			found = set[0] <= b && b <= set[2]
			set = set[3:]
		default:
			found = set[0] == b
			set = set[1:]
		}
	}
	return found != negated
}

// inClass reports whether b is in a character class of Lua's patterns, such as 'd' for %d. A capital letter negates
// the class.
func inClass(b, class byte) bool {
	const lower = 'a' - 'A'
	letter := b|lower >= 'a' && b|lower <= 'z'
	digit := b >= '0' && b <= '9'
	var in bool
	switch class | lower {
	case 'a':
		in = letter
	case 'c':
		in = b < ' ' || b == 0x7f
	case 'd':
		in = digit
	case 'l':
		in = letter && b >= 'a'
	case 'p':
		in = b > ' ' && b < 0x7f && !letter && !digit
	case 's':
		in = strings.IndexByte(spaces, b) >= 0
	case 'u':
		in = letter && b < 'a'
	case 'w':
		in = letter || digit
	case 'x':
		in = digit || (letter && b|lower <= 'f')
	case 'z':
		in = b == 0
	default:
		return b == class
	}
	return in == (class >= 'a')
}

// capture returns capture n. If the pattern has no captures, capture 0 is the whole match.
func (m *matcher) capture(n int) lua.LValue {
	switch {
	case n == 0 && len(m.captures) == 0:
		return lua.LString(m.subject[m.start:m.end])
	case n >= len(m.captures):
		m.fail("invalid capture index")
	case m.captures[n].end == openCapture:
		m.fail("unfinished capture")
	case m.captures[n].end == positionCapture:
		return lua.LNumber(m.captures[n].start + 1)
	}
	return lua.LString(m.subject[m.captures[n].start:m.captures[n].end])
}

func (m *matcher) copyCapture(n int) lua.LValue {
	v := m.capture(n)
	if text, ok := v.(lua.LString); ok {
		return m.substring(string(text))
	}
	return v
}

func (m *matcher) pushCaptures(atLeast int) int {
	count := max(len(m.captures), atLeast)
	for n := range count {
		m.Push(m.copyCapture(n))
	}
	return count
}
