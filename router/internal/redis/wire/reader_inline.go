package wire

import "strconv"

// splitWords splits an inline command into words at blanks, as Redis's sdssplitargs does. Inside double quotes, a
// backslash may be followed by n, r, t, b, a or xHH, with the same meaning as in C. Inside single quotes, the only
// escape is \'. Each quote must be closed, and the closing quote must end the word.
func splitWords(line []byte) (words [][]byte, ok bool) {
	for {
		for len(line) > 0 && blank(line[0]) {
			line = line[1:]
		}
		if len(line) == 0 {
			return words, true
		}
		var word []byte
		word, line, ok = firstWord(line)
		if !ok {
			return nil, false
		}
		words = append(words, word)
	}
}

func blank(c byte) bool { return c == ' ' || (c >= '\t' && c <= '\r') }

// firstWord takes one word, which may have quoted parts.
func firstWord(line []byte) (word, rest []byte, ok bool) {
	word = []byte{}
	for len(line) > 0 && !blank(line[0]) {
		switch line[0] {
		case 0:
			return word, nil, true // Redis treats a zero byte as the end of the line
		case '"', '\'':
			word, rest, ok = quoted(word, line[1:], line[0])
			if !ok || (len(rest) > 0 && !blank(rest[0])) {
				return nil, nil, false
			}
			return word, rest, true
		}
		word = append(word, line[0])
		line = line[1:]
	}
	return word, line, true
}

// quoted appends the text before the closing quote to the word, and decodes the escapes in that text.
func quoted(word, line []byte, quote byte) (_, rest []byte, ok bool) {
	for len(line) > 0 && line[0] != 0 {
		if line[0] == quote {
			return word, line[1:], true
		}
		c, used := line[0], 1
		if c == '\\' && len(line) > 1 {
			c, used = escaped(line, quote)
		}
		word = append(word, c)
		line = line[used:]
	}
	return nil, nil, false
}

// escaped decodes the escape sequence that begins at line[0]. It returns the decoded byte and the length of the
// sequence.
func escaped(line []byte, quote byte) (c byte, used int) {
	if quote == '\'' {
		if line[1] == '\'' {
			return '\'', 2
		}
		return '\\', 1
	}
	if line[1] == 'x' && len(line) >= 4 {
		if n, err := strconv.ParseUint(string(line[2:4]), 16, 8); err == nil {
			return byte(n), 4
		}
	}
	switch line[1] {
	case 'n':
		return '\n', 2
	case 'r':
		return '\r', 2
	case 't':
		return '\t', 2
	case 'b':
		return '\b', 2
	case 'a':
		return '\a', 2
	}
	return line[1], 2
}
