package kvtext

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"unicode"
)

// Format says how the lines of a file are read.
type Format string

const (
	// Auto is Escaped, but reports what a spreadsheet would mean differently.
	// It accepts bytes that are not UTF-8, with a warning.
	Auto Format = "auto"
	// Escaped is what `kv scan` prints: backslashes escape, quotes are data.
	Escaped Format = "escaped"
	// TSV is what spreadsheets export: quotes enclose cells, backslashes are data.
	TSV Format = "tsv"
	// Keys is one escaped key per line. The values are empty.
	Keys Format = "keys"
	// Bytes is Escaped for files that are not text: nothing is decoded or removed.
	Bytes Format = "bytes"
)

// Options say how a file is read. The zero value reads all of it as Auto.
type Options struct {
	Format Format
	// FromLine is the first line to read, counted from 1.
	FromLine int
	// Warn, if set, receives the first doubtful line of each kind.
	Warn func(message string)
}

// Validate checks options that come from flags.
func (o Options) Validate() error {
	if o.FromLine < 1 {
		return fmt.Errorf("--from-line %d: the first line is 1", o.FromLine)
	}
	switch o.Format {
	case Auto, Escaped, TSV, Keys, Bytes:
		return nil
	}
	return fmt.Errorf("--format %q: choose auto, escaped, tsv, keys or bytes", o.Format)
}

// Reader reads the records of a file. One goroutine owns it.
type Reader struct {
	options Options
	lines   lines
	line    int // where the last record began
	warned  map[string]bool
}

// NewReader reads from r.
func NewReader(r io.Reader, o Options) *Reader {
	o.Format = cmp.Or(o.Format, Auto)
	return &Reader{
		options: o,
		lines:   lines{source: bufio.NewReaderSize(r, 64<<10), verbatim: o.Format == Bytes},
		warned:  map[string]bool{},
	}
}

// Next returns the next record, which the caller owns, or io.EOF. Other errors
// name the line. The last line needs no newline; empty rows are skipped.
func (r *Reader) Next() (Record, error) {
	for {
		line, err := r.lines.next()
		r.line = r.lines.number
		if errors.Is(err, io.EOF) {
			return Record{}, io.EOF
		}
		var record Record
		if err == nil {
			if r.skips(line) {
				continue
			}
			record, err = r.parse(line)
		}
		if err != nil {
			return Record{}, fmt.Errorf("line %d: %w", r.line, err)
		}
		return record, nil
	}
}

// Line is where the record begins that Next returned last, or failed to read.
func (r *Reader) Line() int { return max(r.line, r.options.FromLine) }

// Bytes is how much of the source was consumed, for a progress bar.
func (r *Reader) Bytes() int64 { return r.lines.read }

func (r *Reader) skips(line []byte) bool {
	if r.line == 1 && string(line) == "sep=\t" && (r.lines.windows || r.options.Format == TSV) {
		return true // tells Excel the separator
	}
	if r.options.Format != Keys && len(bytes.TrimLeft(line, " ")) == 0 {
		return true // looks empty, and is no record without a tab
	}
	return r.line < r.options.FromLine || len(bytes.TrimLeft(line, "\t")) == 0
}

func (r *Reader) parse(line []byte) (Record, error) {
	if r.options.Format == Bytes {
		return ParseRecord(line)
	}
	if err := checkText(line); errors.Is(err, errNotUTF8) && r.options.Format == Auto {
		r.warn("the bytes are kept unchanged, but " + err.Error())
	} else if err != nil {
		return Record{}, err
	}
	if r.options.Format == Escaped {
		return ParseRecord(line)
	}
	key, value, _ := bytes.Cut(line, []byte{'\t'})
	if len(bytes.TrimFunc(key, invisible)) < len(key) {
		r.warn("the key begins or ends with a space or an invisible character, which is kept")
	}
	switch r.options.Format {
	case TSV:
		return r.parseRow(line)
	case Keys:
		return parseKey(line)
	}
	if err := r.checkAmbiguity(key, value); err != nil {
		return Record{}, err
	}
	record, err := ParseRecord(line)
	if err != nil {
		return Record{}, fmt.Errorf("%w (--format tsv reads a spreadsheet's tab-separated export, --format keys one key per line)", err)
	}
	return record, nil
}

// checkAmbiguity looks for what Escaped and TSV read differently. A file that
// `kv scan` may have printed must load, so it gets only a warning.
func (r *Reader) checkAmbiguity(key, value []byte) error {
	const choose = "give --format tsv for a spreadsheet's export, or --format escaped for the output of kv scan"
	quoted := bytes.HasPrefix(key, []byte{'"'}) || bytes.HasPrefix(value, []byte{'"'})
	switch {
	case r.lines.windows && quoted:
		return errors.New("the quotes may enclose a cell or be data: " + choose)
	case r.lines.windows && (bytes.IndexByte(key, '\\') >= 0 || bytes.IndexByte(value, '\\') >= 0):
		return errors.New("the backslash may be data or begin an escape: " + choose)
	case quoted:
		r.warn("the quotes are kept as data: " + choose)
	}
	return nil
}

func (r *Reader) warn(message string) {
	if r.options.Warn != nil && !r.warned[message] {
		r.warned[message] = true
		r.options.Warn(fmt.Sprintf("line %d: %s", r.line, message))
	}
}

func invisible(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }

func parseKey(line []byte) (Record, error) {
	if bytes.IndexByte(line, '\t') >= 0 {
		return Record{}, errors.New(`a tab in a list of keys: leave out --format keys if the file has values, or write \t`)
	}
	key, err := Unescape(line)
	return Record{Key: key}, err
}
