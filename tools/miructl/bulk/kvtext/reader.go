package kvtext

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"strings"
	"unicode"
)

// errNoRecord is the result of parsing a header or an empty row.
var errNoRecord = errors.New("no record")

// jsonStart matches the first line of a JSON file. It does not match a line that begins with a Redis hash tag, such
// as "{user1}:name".
var jsonStart = regexp.MustCompile(`^[ \[]*(\{ *("|$)|$)`)

// Reader reads the records of a file. One goroutine owns it.
type Reader struct {
	options  Options
	lines    lines
	line     int  // the number of the line on which the last record began
	detected bool // true once the Reader has tried to detect the format from the first record
	csv      csvLayout
	warned   map[string]bool
}

// NewReader returns a Reader that parses the records in r. The default format is Auto, but any CSV option selects
// CSV.
func NewReader(r io.Reader, o Options) *Reader {
	o.Format = cmp.Or(o.Format, Auto)
	if o.describesCSV() {
		o.Format = CSV
	}
	return &Reader{
		options: o,
		csv:     csvLayout{separator: o.Separator},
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
			return Record{}, r.endOfFile()
		}
		var record Record
		if err == nil {
			record, err = r.parse(line)
		}
		if errors.Is(err, errNoRecord) {
			continue
		}
		if err != nil {
			return Record{}, fmt.Errorf("line %d: %w", r.line, err)
		}
		return record, nil
	}
}

// Line returns the line on which the most recent record begins, even if Next has failed to read that record.
func (r *Reader) Line() int { return max(r.line, r.options.FromLine) }

// Bytes is how much of the source was consumed, for a progress bar.
func (r *Reader) Bytes() int64 { return r.lines.read }

// Format returns the format from the options, or the detected format if the options say Auto.
func (r *Reader) Format() Format { return r.options.Format }

// endOfFile returns io.EOF, or another error if --from-line lies beyond the end of the file.
//
// Starting exactly one line past the end causes only a warning. That can be intended: the user may resume a load that
// had written everything, or skip a header that no records follow.
func (r *Reader) endOfFile() error {
	if r.options.FromLine > max(r.line, 2) {
		return fmt.Errorf("the file ends with line %d, before --from-line %d", r.line-1, r.options.FromLine)
	}
	if r.options.FromLine >= max(r.line, 2) {
		r.warn("the file ends before --from-line")
	}
	return io.EOF
}

func (r *Reader) isEmpty(line []byte) bool {
	if r.line == 1 && string(line) == "sep=\t" && (r.lines.windows || r.options.Format == TSV) {
		return true // this line only tells Excel that the separator is a tab
	}
	if r.options.Format != Keys && len(bytes.TrimLeft(line, " ")) == 0 {
		return true // A line of spaces counts as empty, because a record needs a tab.
	}
	return len(bytes.TrimLeft(line, "\t")) == 0
}

func (r *Reader) parse(line []byte) (Record, error) {
	if r.isEmpty(line) {
		return Record{}, errNoRecord
	}
	if r.line < r.options.FromLine {
		r.scanHeading(line)
		return Record{}, errNoRecord
	}
	if r.options.Format == Auto && !r.detected {
		r.options.Format, r.detected = r.detect(line), true
		if r.options.Format == Auto && r.extension() == ".csv" {
			return Record{}, errors.New("the name says CSV, but the line has a tab as in the output of kv scan: give --format csv or --format escaped")
		}
	}
	if r.options.Format == Bytes {
		return ParseRecord(line)
	}
	if err := r.checkText(line); errors.Is(err, errNotUTF8) && r.options.Format == Auto {
		r.warn("the bytes are kept unchanged, but " + err.Error())
	} else if err != nil {
		return Record{}, err
	}
	switch r.options.Format {
	case Escaped:
		return ParseRecord(line)
	case CSV:
		return r.parseCSV(line)
	case JSONL:
		return parseJSON(line)
	default:
		return r.parseTabbed(line)
	}
}

// detect guesses the file's format from its extension and its first line. It returns CSV, JSONL or Auto. Auto means
// that the file is read as the output of `kv scan`. A first line of the form key<TAB>value gives Auto, whatever the
// extension.
func (r *Reader) detect(line []byte) Format {
	extension := r.extension()
	// Copy the Reader, so that the call of scanHeading below does not change r. Otherwise r would count the CSV
	// header as seen, and would not recognize the header when it parses this line later.
	trial := *r
	record, _, _ := cutExpiry(line)
	switch {
	case r.csv.named && r.csv.separator != "\t":
		return CSV
	case bytes.Count(record, []byte{'\t'}) == 1:
		return Auto
	case extension == ".jsonl", jsonStart.Match(line):
		return JSONL
	case extension == ".csv", trial.scanHeading(line):
		return CSV
	}
	return Auto
}

func (r *Reader) extension() string { return strings.ToLower(path.Ext(r.options.Name)) }

// parseTabbed parses a line in one of the formats Auto, TSV and Keys.
func (r *Reader) parseTabbed(line []byte) (Record, error) {
	key, value, hasTab := bytes.Cut(line, []byte{'\t'})
	r.checkKey(key)
	switch {
	case r.options.Format == TSV:
		return r.parseTSV(line)
	case r.options.Format == Keys:
		if bytes.ContainsAny(line, ",;") {
			r.warn("the whole line is the key: --format csv and --format jsonl read keys with values")
		}
		return parseKey(line)
	case !hasTab && bytes.ContainsAny(line, separators):
		return Record{}, errors.New("no tab between key and value, and the line looks like CSV: give --format csv")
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

// checkAmbiguity looks for leading quotes and for backslashes, which mean different things in a spreadsheet's export
// and in the output of `kv scan`. A file from Windows could be either, so there these characters are an error. In any
// other file they cause at most a warning, because the output of `kv scan` must always be accepted.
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

func (r *Reader) checkKey(key []byte) {
	if len(bytes.TrimFunc(key, invisible)) < len(key) {
		r.warn("the key begins or ends with a space or an invisible character, which is kept")
	}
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
