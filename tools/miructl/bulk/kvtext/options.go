package kvtext

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Format says how the lines of a file are read.
type Format string

const (
	// Auto is the default. The Reader recognizes CSV and JSONL, and reads any other file as the output of `kv scan`.
	//
	// That guess is wrong for a spreadsheet's export, in which quotes and backslashes have another meaning. So the
	// Reader may warn of quotes and backslashes, or refuse them. It also warns of invalid UTF-8.
	Auto Format = "auto"
	// Escaped is the format that `kv scan` prints. A backslash begins an escape sequence, and quotes are ordinary
	// characters.
	Escaped Format = "escaped"
	// TSV is what spreadsheets export: quotes enclose cells, backslashes are data.
	TSV Format = "tsv"
	// Keys is one escaped key per line. The values are empty.
	Keys Format = "keys"
	// Bytes is the format of `kv scan`, but for files with binary data. The Reader does not decode UTF-16, and keeps
	// byte order marks and carriage returns as data.
	Bytes Format = "bytes"
	// CSV has the columns key, value, and perhaps expires or ttl. Quotes enclose cells.
	CSV Format = "csv"
	// JSONL is one JSON object per line, with the fields "key", "value", and optionally "expires" or "ttl". Binary
	// keys and values are given in base64.
	JSONL Format = "jsonl"
)

// Header says whether the first row of CSV names the columns.
type Header string

const (
	// HeaderAuto makes a Writer print a header. A Reader treats a row as the header if the row has the cells "key"
	// and "value".
	HeaderAuto Header = ""
	// HeaderYes means that the first row is always a header. If it has columns named "key" and "value", those are
	// used. Otherwise the first column is the key, and the second is the value.
	HeaderYes Header = "yes"
	// HeaderNo means that every row is a record.
	HeaderNo Header = "no"
)

// Options say how a file is read or written. With the zero value, the whole file is read in the format Auto.
type Options struct {
	Format Format
	// Name is the file's name. The format Auto uses the name's extension as a hint.
	Name string
	// Separator separates the columns of CSV. By default a Reader detects it, and a Writer uses a comma.
	Separator string
	Header    Header
	// FromLine is the first line to read, counted from 1.
	FromLine int
	// Warn, if set, receives warnings about doubtful lines. Each kind of warning is given only once.
	Warn func(message string)
}

// Validate checks options that come from flags. The arguments are the formats that the caller allows.
func (o Options) Validate(formats ...Format) error {
	switch {
	case o.FromLine < 1:
		return fmt.Errorf("--from-line %d: the first line is 1", o.FromLine)
	case !slices.Contains(formats, o.Format):
		return fmt.Errorf("--format %q: choose one of %v", o.Format, formats)
	case len(o.Separator) > 1 || !strings.Contains(separators, o.Separator):
		return fmt.Errorf("--separator %q: choose ',', ';', '|' or a tab", o.Separator)
	case o.Header != HeaderAuto && o.Header != HeaderYes && o.Header != HeaderNo:
		return fmt.Errorf("--header=%s: choose yes or no", o.Header)
	case o.describesCSV() && o.Format != CSV && o.Format != Auto:
		return errors.New("--separator and --header need --format csv")
	}
	return nil
}

func (o Options) describesCSV() bool { return o.Separator != "" || o.Header != HeaderAuto }
