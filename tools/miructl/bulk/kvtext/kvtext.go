// Package kvtext is the text form of records, one `key<TAB>value` per line, that
// `miructl kv load`, `scan` and `verify` share. It knows nothing of clusters.
//
// A backslash begins an escape: \t, \n, \\ and \xNN (two hexadecimal digits).
// Everything else stands for itself, so files of plain words need no escapes. A
// line is written with as few escapes as let it be read on a terminal: control
// characters and bytes that are not UTF-8 are escaped.
//
// A record that expires has a third column, such as `expires=2030-01-31T12:00:00Z`.
//
// Reader and Writer also know CSV and JSON lines. Reader
// accepts files as editors and spreadsheets save them; see Format.
//
//	to change                                 edit
//	the list of formats; how one is detected  options.go; reader.go (detect)
//	parsing TSV; CSV; JSON lines; expiries    cells.go; csv.go; jsonl.go; expiry.go
//	encodings, line ends, the longest line    lines.go
//	the output in any format; escapes         writer.go; kvtext.go
package kvtext

import (
	"bytes"
	"errors"
	"fmt"
	"unicode"
	"unicode/utf8"
)

// Record is one key with its value and expiry. It corresponds to one line or row of a file.
type Record struct {
	Key, Value []byte
	Expiry     Expiry
}

var errEmptyKey = errors.New("the key is empty")

const hexDigits = "0123456789abcdef"

// AppendEscaped appends bytes to dst, with backslash escapes for tabs, newlines, backslashes and unprintable bytes.
func AppendEscaped(dst, raw []byte) []byte {
	for len(raw) > 0 {
		r, size := utf8.DecodeRune(raw)
		switch {
		case r == '\t':
			dst = append(dst, `\t`...)
		case r == '\n':
			dst = append(dst, `\n`...)
		case r == '\\':
			dst = append(dst, `\\`...)
		case r == utf8.RuneError && size == 1, !unicode.IsPrint(r):
			for _, b := range raw[:size] {
				dst = append(dst, '\\', 'x', hexDigits[b>>4], hexDigits[b&15])
			}
		default:
			dst = append(dst, raw[:size]...)
		}
		raw = raw[size:]
	}
	return dst
}

// Escape returns bytes as printable text with backslash escapes.
func Escape(raw []byte) string { return string(AppendEscaped(nil, raw)) }

// Unescape is the inverse of Escape. The result shares no memory with the argument.
func Unescape(text []byte) ([]byte, error) {
	raw := make([]byte, 0, len(text))
	for len(text) > 0 {
		i := bytes.IndexByte(text, '\\')
		if i < 0 {
			return append(raw, text...), nil
		}
		raw = append(raw, text[:i]...)
		b, size, err := unescapeOne(text[i:])
		if err != nil {
			return nil, err
		}
		raw = append(raw, b)
		text = text[i+size:]
	}
	return raw, nil
}

// unescapeOne decodes the backslash escape with which its argument begins. It returns the byte and the escape's
// length.
func unescapeOne(text []byte) (b byte, size int, err error) {
	if len(text) < 2 {
		return 0, 0, errors.New(`a backslash at the end: write \\ for a backslash`)
	}
	switch text[1] {
	case 't':
		return '\t', 2, nil
	case 'n':
		return '\n', 2, nil
	case '\\':
		return '\\', 2, nil
	case 'x':
		if len(text) >= 4 {
			high, okHigh := hexValue(text[2])
			low, okLow := hexValue(text[3])
			if okHigh && okLow {
				return high<<4 | low, 4, nil
			}
		}
		return 0, 0, errors.New(`\x needs two hexadecimal digits, such as \x0a`)
	}
	return 0, 0, fmt.Errorf(`\%c is no escape: there are \t \n \\ and \xNN`, rune(text[1]))
}

func hexValue(digit byte) (byte, bool) {
	switch {
	case '0' <= digit && digit <= '9':
		return digit - '0', true
	case 'a' <= digit && digit <= 'f':
		return digit - 'a' + 10, true
	case 'A' <= digit && digit <= 'F':
		return digit - 'A' + 10, true
	}
	return 0, false
}

// AppendRecord appends a record as one line: the escaped key, a tab, the escaped value, any expiry and a newline.
func AppendRecord(dst []byte, r Record) []byte {
	dst = AppendEscaped(dst, r.Key)
	dst = append(dst, '\t')
	dst = AppendEscaped(dst, r.Value)
	if !r.Expiry.At.IsZero() {
		dst = append(append(dst, expiryColumn...), FormatTime(r.Expiry.At)...)
	}
	return append(dst, '\n')
}

// expiryColumn has a name, so that a stray tab in a value is still an error.
const expiryColumn = "\t" + fieldExpires + "="

// cutExpiry removes the third column from a line, if that holds an expiry.
func cutExpiry(line []byte) (rest, expiry []byte, found bool) {
	if bytes.Count(line, []byte{'\t'}) == 2 {
		last := bytes.LastIndexByte(line, '\t')
		if expiry, found = bytes.CutPrefix(line[last:], []byte(expiryColumn)); found {
			return line[:last], expiry, true
		}
	}
	return line, nil, false
}

// ParseRecord parses a line as AppendRecord writes it. The caller must have removed the newline.
func ParseRecord(line []byte) (Record, error) {
	line, expiry, expires := cutExpiry(line)
	key, value, found := bytes.Cut(line, []byte{'\t'})
	switch {
	case !found:
		return Record{}, errors.New("no tab between key and value")
	case len(key) == 0:
		return Record{}, errEmptyKey
	case bytes.IndexByte(value, '\t') >= 0:
		return Record{}, errors.New(`a second tab: write \t for a tab within a value`)
	}
	var r Record
	var err error
	if r.Key, err = Unescape(key); err != nil {
		return Record{}, fmt.Errorf("key: %w", err)
	}
	if r.Value, err = Unescape(value); err != nil {
		return Record{}, fmt.Errorf("value: %w", err)
	}
	if expires {
		if err := r.Expiry.parse(fieldExpires, string(expiry)); err != nil {
			return Record{}, err
		}
	}
	return r, nil
}

// Shorten truncates a text to 80 characters, so that a long value does not fill the screen.
func Shorten(text string) string {
	const most = 80
	length := utf8.RuneCountInString(text)
	if length <= most {
		return text
	}
	return fmt.Sprintf("%.*s... (%d characters)", most, text, length)
}
