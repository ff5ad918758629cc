package kvtext

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// separators are the characters that may separate the columns of a CSV file.
const separators = ",;\t|"

// The names of columns, and of fields in JSON.
const (
	fieldKey     = "key"
	fieldValue   = "value"
	fieldExpires = "expires"
	fieldTTL     = "ttl"
)

// csvColumns are the columns that Writer prints. Reader assumes them for a file without a header.
var csvColumns = []string{fieldKey, fieldValue, fieldExpires}

// csvLayout is what a Reader has learned about a file of CSV.
type csvLayout struct {
	separator string
	columns   []string // the names of the columns; nil before the first row
	header    [][]byte // the header's cells as written in the file; nil without a header
	headerAt  int      // the line number of the header
	named     bool     // true if the header has the columns "key" and "value"
	begun     bool     // true once a record was read
}

// A CSV file can start with headings, such as "sep=;" or "key,value". scanHeading reports whether the line is a
// heading. If so, it remembers the separator or the column names. It is also called for the lines that --from-line
// skips, so that a resumed load knows its columns.
func (r *Reader) scanHeading(line []byte) bool {
	if r.csv.named || r.csv.begun {
		return false
	}
	if s, ok := bytes.CutPrefix(line, []byte("sep=")); ok && r.line == 1 && len(s) == 1 && bytes.ContainsAny(s, separators) {
		r.csv.separator = string(s) // a line such as "sep=;" tells Excel the separator
		return true
	}
	if r.options.Header == HeaderNo {
		return false
	}
	var cells [][]byte
	separator, err := r.separatorOf(line)
	if err == nil {
		// A header must fit on one line, so the callback supplies no further lines.
		cells, _ = splitRow(line, separator[0], func() ([]byte, error) { return nil, io.EOF })
	}
	names, named := columnNames(cells)
	skipped := r.line < r.options.FromLine
	switch {
	case named:
		r.csv = csvLayout{separator: separator, columns: names, header: cells, headerAt: r.line, named: true}
		return true
	case r.options.Header == HeaderYes && r.csv.columns == nil && (skipped || slices.ContainsFunc(cells, filled)):
		r.csv.columns = append([]string{fieldKey, fieldValue}, names[min(2, len(names)):]...)
		// Record the header's separator and cells, unless --from-line skips this line. A skipped line may be a title
		// rather than the real header.
		if !skipped {
			r.csv.separator, r.csv.header, r.csv.headerAt = separator, cells, r.line
		}
		return true
	}
	return false
}

// columnNames returns the cells of a row as lowercase column names, and reports whether the names include both "key"
// and "value".
func columnNames(cells [][]byte) (names []string, named bool) {
	const longestName = 64
	for _, cell := range cells {
		names = append(names, string(bytes.ToLower(bytes.TrimFunc(cell[:min(len(cell), longestName)], invisible))))
	}
	return names, slices.Contains(names, fieldKey) && slices.Contains(names, fieldValue)
}

// separatorOf returns the file's column separator. If the separator is not known yet, it is guessed from the unquoted
// parts of the line. The guess fails if the line has no separator, or different ones such as "," and ";".
func (r *Reader) separatorOf(line []byte) (string, error) {
	if r.csv.separator != "" {
		return r.csv.separator, nil
	}
	var found []byte
	quoted := false
	for _, b := range line {
		if b == '"' {
			quoted = !quoted
		} else if !quoted && strings.IndexByte(separators, b) >= 0 && !slices.Contains(found, b) {
			found = append(found, b)
		}
	}
	switch len(found) {
	case 0:
		return "", errors.New("no separator between key and value: --from-line skips a title, --separator names the separator, --format keys reads one key per line")
	case 1:
		return string(found), nil
	}
	return "", fmt.Errorf("either %q or %q may separate the columns: choose one with --separator", found[0], found[1])
}

// parseCSV reads the row that begins with this line.
func (r *Reader) parseCSV(line []byte) (_ Record, err error) {
	if r.scanHeading(line) {
		return Record{}, errNoRecord
	}
	if r.csv.separator, err = r.separatorOf(line); err != nil {
		return Record{}, err
	}
	cells, err := splitRow(line, r.csv.separator[0], r.continuation)
	if err != nil {
		return Record{}, err
	}
	if !slices.ContainsFunc(cells, filled) {
		return Record{}, errNoRecord
	}
	if err := r.checkForHeader(cells); err != nil {
		return Record{}, err
	}
	r.csv.begun = true
	if r.csv.columns == nil {
		r.csv.columns = csvColumns
	}
	record, err := r.csv.record(cells)
	r.checkKey(record.Key)
	if bytes.HasPrefix(record.Value, []byte{' '}) {
		r.warn("the value begins with a space, which is kept")
	}
	return record, err
}

// checkForHeader returns an error or prints a warning if a row looks like a title or a header, so that such a row is
// not silently loaded as a record.
func (r *Reader) checkForHeader(cells [][]byte) error {
	names, named := columnNames(cells)
	first := r.csv.columns == nil && r.options.FromLine <= 1
	switch {
	case r.options.Header == HeaderNo:
	case named && !r.csv.named:
		return fmt.Errorf("this looks like the header: skip the lines above it with --from-line %d, or give --header=no", r.line)
	case named:
		r.warn("the row looks like a second header, but is read as a record")
	case r.options.Header == HeaderYes && r.options.FromLine > 1 && !r.csv.named:
		r.warn("--header means the first row of the file, so this row is read as a record")
	case first && slices.ContainsFunc(names, func(name string) bool { return slices.Contains(csvColumns, name) }):
		return errors.New(`this looks like a header, but lacks "key" or "value": give --header if they are the first two columns, or --header=no`)
	case first:
		return errors.New(`the first row does not name the columns "key" and "value": give --header if it is a header, or --header=no`)
	}
	return nil
}

// record converts the cells of a row to a Record. It fails if an unknown or duplicate column has a value, because
// that value would otherwise be silently dropped.
func (l *csvLayout) record(cells [][]byte) (record Record, err error) {
	if len(cells) <= slices.Index(l.columns, fieldValue) {
		return Record{}, fmt.Errorf("the row has no value: are its columns separated by %q?", l.separator)
	}
	for i, cell := range cells {
		name := ""
		if i < len(l.columns) && slices.Index(l.columns, l.columns[i]) == i {
			name = l.columns[i]
		}
		switch {
		case name == fieldKey:
			record.Key = cell
		case name == fieldValue:
			record.Value = cell
		case name == fieldExpires, name == fieldTTL:
			err = record.Expiry.parse(name, string(cell))
		case filled(cell):
			err = errors.New("only key, value, and expires or ttl can be loaded, each once: remove other columns")
		}
		if err != nil {
			return Record{}, l.explain(i, len(cells), err)
		}
	}
	if len(record.Key) == 0 {
		return Record{}, errEmptyKey
	}
	return record, nil
}

// explain adds the column number to an error about a cell. If the row is longer than the header, or the column has no
// name, a separator inside a value may have split that value. The error then advises the user to quote such values.
func (l *csvLayout) explain(column, cells int, err error) error {
	if cells <= len(l.header) && filled(l.header[column]) {
		return fmt.Errorf("column %d, named %.64q in line %d: %w", column+1, l.header[column], l.headerAt, err)
	}
	return fmt.Errorf("column %d: %w (a value that holds %q needs quotes)", column+1, err, l.separator)
}
