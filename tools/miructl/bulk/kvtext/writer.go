package kvtext

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// Writer prints records so that a Reader can read them back unchanged. It refuses a record that the format cannot
// represent exactly. Each record is one write to the underlying writer.
type Writer struct {
	out      io.Writer
	options  Options
	keysOnly bool
	line     []byte
}

// NewWriter returns a Writer, and writes the CSV header if one is needed. Any format other than CSV and JSONL is
// treated as the format Escaped. If the argument keysOnly is true, the Writer leaves out values and expiries.
func NewWriter(out io.Writer, o Options, keysOnly bool) (*Writer, error) {
	o.Separator = cmp.Or(o.Separator, ",")
	w := &Writer{out: out, options: o, keysOnly: keysOnly}
	if o.Format != CSV || o.Header == HeaderNo {
		return w, nil
	}
	header := strings.Join(csvColumns, o.Separator)
	if keysOnly {
		header = fieldKey
	}
	_, err := fmt.Fprintln(out, header)
	return w, err
}

// Write prints one record.
func (w *Writer) Write(r Record) error {
	switch {
	case w.options.Format == JSONL:
		return w.writeJSON(r)
	case w.options.Format == CSV:
		return w.writeCSV(r)
	case w.keysOnly:
		w.line = append(AppendEscaped(w.line[:0], r.Key), '\n')
	default:
		w.line = AppendRecord(w.line[:0], r)
	}
	_, err := w.out.Write(w.line)
	return err
}

func (w *Writer) writeJSON(r Record) error {
	var line struct {
		Key         *string `json:"key,omitempty"`
		KeyBase64   []byte  `json:"key_base64,omitempty"`
		Value       *string `json:"value,omitempty"`
		ValueBase64 []byte  `json:"value_base64,omitempty"`
		Expires     string  `json:"expires,omitempty"`
	}
	line.Key, line.KeyBase64 = textOrBytes(r.Key)
	if !w.keysOnly {
		line.Value, line.ValueBase64 = textOrBytes(r.Value)
		line.Expires = FormatTime(r.Expiry.At)
	}
	encoder := json.NewEncoder(w.out)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(line)
}

func textOrBytes(b []byte) (*string, []byte) {
	if utf8.Valid(b) {
		return new(string(b)), nil
	}
	return nil, b
}

func (w *Writer) writeCSV(r Record) error {
	cells := [][]byte{r.Key, r.Value, []byte(FormatTime(r.Expiry.At))}
	if w.keysOnly {
		cells = cells[:1]
	}
	w.line = w.line[:0]
	for i, cell := range cells {
		if what := unfitForCSV(cell); what != "" {
			return fmt.Errorf("record %.80s: its %s has %s, which CSV cannot hold: use --format jsonl", Escape(r.Key), csvColumns[i], what)
		}
		if bytes.ContainsAny(cell, separators+"\"\n") || len(bytes.TrimSpace(cell)) < len(cell) {
			cell = fmt.Appendf(nil, `"%s"`, bytes.ReplaceAll(cell, []byte(`"`), []byte(`""`)))
		}
		w.line = append(append(w.line, cell...), w.options.Separator...)
	}
	w.line[len(w.line)-1] = '\n'
	_, err := w.out.Write(w.line)
	return err
}

// unfitForCSV says why a cell cannot be written as CSV, or returns "" if the cell is safe. A cell is unfit if it has
// bytes that Reader or other programs would refuse or drop.
func unfitForCSV(cell []byte) string {
	switch {
	case !utf8.Valid(cell):
		return "bytes that are not UTF-8"
	case bytes.ContainsAny(cell, "\x00"+dosEndOfFile+byteOrderMark):
		return "a zero byte, Ctrl-Z or a byte order mark"
	case bytes.Count(cell, []byte("\r")) > bytes.Count(cell, []byte("\r\n")):
		return "a carriage return without a newline"
	}
	return ""
}
