// Package glob matches the patterns of Redis. It has no state, and imports nothing of the project.
package glob

import "bytes"

// Pattern is a Redis pattern: * ? [a-c] [^x], and \ to escape. Matching backtracks only to the
// last star, so it never takes exponential time.
type Pattern []byte

// All reports whether every key matches.
func (g Pattern) All() bool { return len(g) == 1 && g[0] == '*' }

// Prefix returns the part of the pattern before its first special character. Every matching key begins with that
// prefix.
func (g Pattern) Prefix() []byte {
	if i := bytes.IndexAny(g, `*?[\`); i >= 0 {
		return g[:i]
	}
	return g
}

func (g Pattern) Matches(key []byte) bool {
	pattern := []byte(g)
	var starred, retry []byte
	for len(key) > 0 {
		if len(pattern) > 0 && pattern[0] == '*' {
			pattern = pattern[1:]
			starred, retry = pattern, key
			continue
		}
		if rest, ok := one(pattern, key[0]); ok {
			pattern = rest
			key = key[1:]
			continue
		}
		if retry == nil {
			return false
		}
		retry = retry[1:] // backtrack: let the last "*" match one more byte of the key
		pattern, key = starred, retry
	}
	return len(bytes.TrimLeft(pattern, "*")) == 0
}

// one matches the byte c against the first element of the pattern, and returns the rest of the pattern.
func one(pattern []byte, c byte) (rest []byte, ok bool) {
	if len(pattern) == 0 {
		return nil, false
	}
	switch pattern[0] {
	case '?':
		return pattern[1:], true
	case '[':
		return class(pattern[1:], c)
	case '\\':
		if len(pattern) > 1 {
			pattern = pattern[1:]
		}
	}
	return pattern[1:], pattern[0] == c
}

// class matches the byte c against a character class, and returns the pattern after the class. The argument p is the
// pattern after the "[". A class without "]" extends to the end of the pattern.
func class(p []byte, c byte) (rest []byte, ok bool) {
	negated := len(p) > 0 && p[0] == '^'
	if negated {
		p = p[1:]
	}
	found := false
	for {
		switch {
		case len(p) == 0:
			return nil, found != negated
		case len(p) >= 2 && p[0] == '\\':
			p = p[1:]
			found = found || p[0] == c
		case p[0] == ']':
			return p[1:], found != negated
		case len(p) >= 3 && p[1] == '-':
			low, high := min(p[0], p[2]), max(p[0], p[2])
			found = found || (low <= c && c <= high)
			p = p[2:]
		default:
			found = found || p[0] == c
		}
		p = p[1:]
	}
}
