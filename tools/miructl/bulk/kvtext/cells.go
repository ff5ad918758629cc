package kvtext

import (
	"bytes"
	"errors"
	"io"
	"slices"
)

// maxCells bounds the cells of a row. It is the number of columns of the widest spreadsheets.
const maxCells = 16384

// parseTSV reads one row of a spreadsheet's tab-separated export. The argument is the row's first line.
func (r *Reader) parseTSV(line []byte) (Record, error) {
	cells, err := splitRow(line, '\t', r.continuation)
	switch {
	case err != nil:
		return Record{}, err
	case len(cells) < 2:
		return Record{}, errors.New("no tab between key and value: export two columns with tabs between them; --from-line skips a title")
	case len(cells[0]) == 0:
		return Record{}, errors.New("the key is empty: it must be in the first column")
	case slices.ContainsFunc(cells[2:], filled):
		return Record{}, errors.New("more than two columns: export only the key and the value")
	}
	return Record{Key: cells[0], Value: cells[1]}, nil
}

func filled(cell []byte) bool { return len(cell) > 0 }

// splitRow returns copies of the cells of a row. If a quoted cell spans lines, it calls more() to get the line break
// and the next line.
//
// The package encoding/csv is unsuitable for three reasons:
//   - It has no bound on a row's size.
//   - It drops carriage returns from quoted cells.
//   - It accepts a quote inside an unquoted cell only with LazyQuotes, but that option hides unclosed quotes.
func splitRow(text []byte, separator byte, more func() ([]byte, error)) (cells [][]byte, err error) {
	for size := 0; len(cells) < maxCells; text = text[1:] {
		var cell []byte
		if cell, text, err = cutCell(text, separator, more); err != nil {
			return nil, err
		}
		cells = append(cells, cell)
		size += len(cell)
		if size > maxLine {
			return nil, errTooLong
		}
		if len(text) == 0 {
			return cells, nil
		}
	}
	return nil, errors.New("more columns than any spreadsheet has: a value that holds the separator needs quotes")
}

// cutCell splits the text of a row into a copy of the first cell, and the rest. The rest is empty or begins with the
// separator.
func cutCell(text []byte, separator byte, more func() ([]byte, error)) (cell, rest []byte, err error) {
	text, quoted := bytes.CutPrefix(text, []byte{'"'})
	if !quoted {
		cell, _, _ = bytes.Cut(text, []byte{separator})
		return bytes.Clone(cell), text[len(cell):], nil
	}
	for len(cell) <= maxLine {
		part, after, found := bytes.Cut(text, []byte{'"'})
		cell = append(cell, part...)
		switch {
		case !found:
			if text, err = more(); err != nil {
				return nil, nil, err
			}
		case len(after) == 0 || after[0] == separator:
			return cell, after, nil
		case after[0] == '"':
			cell, text = append(cell, '"'), after[1:]
		default:
			return nil, nil, errors.New(`text follows the closing quote of a cell: write "" for a quote within quotes`)
		}
	}
	return nil, nil, errTooLong
}

// continuation returns the line break and the next line of a quoted cell. In the format CSV, the line break is
// exactly as in the file, so that an exported value loads unchanged.
func (r *Reader) continuation() ([]byte, error) {
	lineBreak := "\n"
	if r.options.Format == CSV {
		lineBreak = r.lines.end()
	}
	line, err := r.lines.next()
	if errors.Is(err, io.EOF) {
		return nil, errors.New("a quote is never closed: is the file cut off?")
	}
	if err != nil {
		return nil, err
	}
	return append([]byte(lineBreak), line...), r.checkText(line)
}
