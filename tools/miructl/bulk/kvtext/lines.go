package kvtext

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

// maxLine is the length in bytes above which a line is refused. It leaves room for the longest key and the longest
// value, even if every byte is written as a JSON escape of six characters.
const maxLine = 6*(4<<10+4<<20) + 1<<10

const (
	byteOrderMark = "\ufeff"
	dosEndOfFile  = "\x1a"
)

var (
	errTooLong = fmt.Errorf("longer than any record may be (%d bytes)", maxLine)
	errNotUTF8 = errors.New("the text is not UTF-8")
	errUTF16   = errors.New("the UTF-16 text is cut off or damaged: save the file again")
)

// lines splits a file into lines of UTF-8. It removes the invisible characters that editors add: byte order marks,
// carriage returns at the end of a line, and Ctrl-Z.
type lines struct {
	source   *bufio.Reader
	verbatim bool // verbatim turns off the decoding of UTF-16 and the removal of invisible characters.

	number int              // the number of the last line read
	read   int64            // bytes taken from the source
	order  binary.ByteOrder // the byte order of a UTF-16 file; nil means UTF-8
	// windows is true once a byte order mark or a carriage return was seen. The file was then probably saved by a
	// Windows program. It cannot be the unchanged output of `kv scan`, which has neither character.
	windows bool
	buf     []byte
}

// next returns the next line without its line break. The result is valid until the next call.
func (l *lines) next() ([]byte, error) {
	l.number++
	l.buf = l.buf[:0]
	if l.number == 1 && !l.verbatim {
		if err := l.detectUTF16(); err != nil {
			return nil, err
		}
	}
	fill := l.fillBytes
	if l.order != nil {
		fill = l.fillUTF16
	}
	if err := fill(); err != nil && (!errors.Is(err, io.EOF) || len(l.buf) == 0) {
		return nil, err
	}
	line := bytes.TrimSuffix(l.buf, []byte{'\n'})
	if l.verbatim {
		return line, nil
	}
	if string(line) == dosEndOfFile {
		return nil, nil
	}
	// Strip byte order marks and trailing carriage returns. A mark can also begin a later line, if several files were
	// concatenated.
	text := bytes.TrimRight(bytes.TrimLeft(line, byteOrderMark), "\r")
	l.windows = l.windows || len(text) < len(line)
	return text, nil
}

// end returns the line break of the last line read, which lines.next has stripped.
func (l *lines) end() string { return string(l.buf[len(bytes.TrimRight(l.buf, "\r\n")):]) }

func (l *lines) detectUTF16() error {
	mark, err := l.source.Peek(2)
	switch {
	case string(mark) == "\xff\xfe":
		l.order = binary.LittleEndian
	case string(mark) == "\xfe\xff":
		l.order = binary.BigEndian
	case len(mark) == 1 && errors.Is(err, io.EOF):
		return nil
	}
	return err
}

func (l *lines) fillBytes() error {
	for len(l.buf) <= maxLine {
		part, err := l.source.ReadSlice('\n')
		l.read += int64(len(part))
		l.buf = append(l.buf, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
	}
	return errTooLong
}

// fillUTF16 decodes the next line of a UTF-16 file into l.buf. It does not use golang.org/x/text, whose decoder
// replaces damaged input without an error.
func (l *lines) fillUTF16() error {
	for len(l.buf) <= maxLine {
		r, err := l.codeUnit()
		if err != nil {
			return err
		}
		if utf16.IsSurrogate(r) {
			low, err := l.codeUnit()
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			if r = utf16.DecodeRune(r, low); r == utf8.RuneError {
				return errUTF16
			}
		}
		l.buf = utf8.AppendRune(l.buf, r)
		if r == '\n' {
			return nil
		}
	}
	return errTooLong
}

func (l *lines) codeUnit() (rune, error) {
	pair, err := l.source.Peek(2)
	if len(pair) == 1 && errors.Is(err, io.EOF) {
		return 0, errUTF16
	}
	if err != nil {
		return 0, err
	}
	unit := rune(l.order.Uint16(pair))
	n, err := l.source.Discard(2)
	l.read += int64(n)
	return unit, err
}

// checkText refuses a line with bytes that an editor would hide or show wrongly, such as a zero byte. The output of
// `kv scan` always passes, because it escapes such bytes.
//
// Invalid UTF-8 is checked last, because with `--format auto` the caller turns that error into a warning. If it were
// returned first, the line's other errors would go unnoticed.
func (r *Reader) checkText(line []byte) error {
	orBytes := "; --format bytes takes every byte as it is"
	if r.options.Format == CSV || r.options.Format == JSONL {
		orBytes = ""
	}
	switch {
	case bytes.IndexByte(line, 0) >= 0:
		return errors.New("a zero byte, as in a workbook, an archive, UTF-32, or UTF-16 without a byte order mark: save the file as UTF-8 text" + orBytes)
	case bytes.IndexByte(line, '\r') >= 0:
		return errors.New(`a carriage return within the line: if it ends lines, convert the file with tr '\r' '\n'` + orBytes)
	case bytes.HasSuffix(line, []byte(dosEndOfFile)):
		return errors.New("the line ends in Ctrl-Z, which DOS programs append to a file: remove it" + orBytes)
	case !utf8.Valid(line):
		return fmt.Errorf("%w: save it as UTF-8, or convert it, such as with iconv -f windows-1252 -t utf-8"+orBytes, errNotUTF8)
	}
	return nil
}
