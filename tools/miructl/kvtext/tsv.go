package kvtext

import (
	"bytes"
	"errors"
	"io"
)

// parseRow reads a row of a spreadsheet's export that begins with this line.
//
// encoding/csv does not fit: it has no bound on a row, and accepts a quote
// within an unquoted cell only if it also accepts a quote that is never closed.
func (r *Reader) parseRow(line []byte) (Record, error) {
	key, rest, err := r.cell(line)
	switch {
	case err != nil:
		return Record{}, err
	case len(rest) == 0:
		return Record{}, errors.New("no tab between key and value: export two columns with tabs between them; --from-line skips a title")
	case len(key) == 0:
		return Record{}, errors.New("the key is empty: it must be in the first column")
	}
	value, rest, err := r.cell(rest[1:])
	for err == nil && len(rest) > 0 {
		var further []byte
		if further, rest, err = r.cell(rest[1:]); len(further) > 0 {
			err = errors.New("more than two columns: export only the key and the value")
		}
	}
	return Record{Key: key, Value: value}, err
}

// cell returns a copy of the first cell of text, and the rest of the row, which
// is empty or begins with a tab. A quoted cell may continue on further lines.
func (r *Reader) cell(text []byte) (cell, rest []byte, err error) {
	text, quoted := bytes.CutPrefix(text, []byte{'"'})
	if !quoted {
		cell, _, _ = bytes.Cut(text, []byte{'\t'})
		return bytes.Clone(cell), text[len(cell):], nil
	}
	for len(cell) <= maxLine {
		part, after, found := bytes.Cut(text, []byte{'"'})
		cell = append(cell, part...)
		switch {
		case !found:
			cell = append(cell, '\n')
			if text, err = r.continuation(); err != nil {
				return nil, nil, err
			}
		case len(after) == 0 || after[0] == '\t':
			return cell, after, nil
		case after[0] == '"':
			cell, text = append(cell, '"'), after[1:]
		default:
			return nil, nil, errors.New(`text follows the closing quote of a cell: write "" for a quote within quotes`)
		}
	}
	return nil, nil, errTooLong
}

func (r *Reader) continuation() ([]byte, error) {
	line, err := r.lines.next()
	if errors.Is(err, io.EOF) {
		return nil, errors.New("a quote is never closed: is the file cut off?")
	}
	if err != nil {
		return nil, err
	}
	return line, checkText(line)
}
