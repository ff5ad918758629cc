package kvtext_test

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"

	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// readAll returns keys and values in turn. The file arrives byte by byte.
func readAll(file string, o kvtext.Options) (fields []string, err error) {
	r := kvtext.NewReader(iotest.OneByteReader(strings.NewReader(file)), o)
	for {
		record, err := r.Next()
		if errors.Is(err, io.EOF) {
			return fields, nil
		}
		if err != nil {
			return fields, err
		}
		fields = append(fields, string(record.Key), string(record.Value))
	}
}

func inUTF16(order binary.AppendByteOrder, text string) string {
	var file []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		file = order.AppendUint16(file, unit)
	}
	return string(file)
}

func TestEveryFormatAcceptsCommonEncodings(t *testing.T) {
	for format, c := range map[kvtext.Format]struct {
		text string
		want []string
	}{
		kvtext.Auto:    {"name\tAda\nKöln\t😀 上 5\"\n", []string{"name", "Ada", "Köln", `😀 上 5"`}},
		kvtext.Escaped: {"\"a\"\tb\\x0d\\n\nc\t\n", []string{`"a"`, "b\r\n", "c", ""}},
		kvtext.Keys:    {"Ada's\nKöln\n", []string{"Ada's", "", "Köln", ""}},
		kvtext.TSV: {
			"sep=\t\na\t\"say \"\"hi\"\"\"\n\"b\tc\"\t\"1\n\n2\"\t\t\"\"\nC:\\new\t5\"\n",
			[]string{"a", `say "hi"`, "b\tc", "1\n\n2", `C:\new`, `5"`},
		},
	} {
		crlf := strings.ReplaceAll(c.text, "\n", "\r\n")
		for how, file := range map[string]string{
			"plain":            c.text,
			"byte order mark":  "\ufeff" + c.text,
			"CRLF":             crlf,
			"converted twice":  strings.ReplaceAll(crlf, "\n", "\r\n"),
			"no final newline": strings.TrimSuffix(crlf, "\r\n"),
			"concatenated":     "\ufeff" + strings.Replace(crlf, "\n", "\n\ufeff", 1),
			"Ctrl-Z":           crlf + "\x1a",
			"empty rows":       crlf + "\t\r\n\r\n",
			"UTF-16LE":         inUTF16(binary.LittleEndian, "\ufeff"+crlf),
			"UTF-16BE":         inUTF16(binary.BigEndian, "\ufeff"+crlf),
		} {
			if got, err := readAll(file, kvtext.Options{Format: format}); err != nil || !slices.Equal(got, c.want) {
				t.Errorf("%s, %s: %q, %v; want %q", format, how, got, err, c.want)
			}
		}
	}
}

func TestAmbiguousFilesAreRefusedWithLineAndCause(t *testing.T) {
	emoji := inUTF16(binary.LittleEndian, "\ufeffa\t😀")
	for format, files := range map[kvtext.Format]map[string]string{
		kvtext.Auto: {
			"a\t1\r\nb\t\"say \"\"hi\"\"\"": "line 2: the quotes",
			"\ufeff\"a\"\t1\n":              "line 1: the quotes",
			"a\tC:\\new\r\n":                "line 1: the backslash",
			"K\xf6ln\t1\rb\r":               "line 1: a carriage return",
			"\x1f\x8b\x08\x00\t1":           "line 1: a zero byte",
			"a\t1\rb\t2\r":                  "line 1: a carriage return",
			"a\t1\x1a":                      "line 1: the line ends in Ctrl-Z",
			"a\x00\t\x001\x00":              "line 1: a zero byte",
			"\xff\xfe\x00\x00a\x00\x00\x00": "line 1: a zero byte",
			emoji[:len(emoji)-1]:            "line 1: the UTF-16 text is cut off",
			emoji[:len(emoji)-2]:            "line 1: the UTF-16 text is cut off",
			"A":                             "--format keys",
		},
		kvtext.TSV: {
			"a\t1\nb\t\"2\nc\t3\n": "line 2: a quote is never closed",
			"a\t\"1\"2\n":          "line 1: text follows",
			"a\t\"1\n\xf6\"\n":     "line 1: the text is not UTF-8",
			"a\t1\t\t2\n":          "line 1: more than two columns",
			"a;1\n":                "line 1: no tab",
			"\"\"\t1\n":            "line 1: the key is empty",
		},
		kvtext.Keys: {"a\nb\t1\n": "line 2: a tab in a list of keys"},
	} {
		for file, want := range files {
			if _, err := readAll(file, kvtext.Options{Format: format}); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s, %q: %v; want %q", format, file, err, want)
			}
		}
	}
}

func TestScanOutputThatResemblesASpreadsheetRoundTrips(t *testing.T) {
	want := []string{"sep=", "", `"a"`, `"say ""hi"""`, "b", `"open`, " ", " ", "\ufeffc", "\x1a\r"}
	var file []byte
	for pair := range slices.Chunk(want, 2) {
		file = kvtext.AppendRecord(file, kvtext.Record{Key: []byte(pair[0]), Value: []byte(pair[1])})
	}
	var warnings []string
	got, err := readAll(string(file), kvtext.Options{Warn: func(w string) { warnings = append(warnings, w) }})
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v; want %q", got, err, want)
	}
	if len(warnings) != 2 || !strings.HasPrefix(warnings[0], "line 2: the quotes") || !strings.HasPrefix(warnings[1], "line 4: the key") {
		t.Errorf("warnings: %q", warnings)
	}
}

func TestTheDefaultFormatKeepsInvalidUTF8AndWarnsOnce(t *testing.T) {
	var warnings []string
	got, err := readAll("a\t1\nK\xf6ln\t2\n\xff\t\xfe\x80\n", kvtext.Options{Warn: func(w string) { warnings = append(warnings, w) }})
	if want := []string{"a", "1", "K\xf6ln", "2", "\xff", "\xfe\x80"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v; want %q", got, err, want)
	}
	if len(warnings) != 1 || !strings.HasPrefix(warnings[0], "line 2: ") || !strings.Contains(warnings[0], "--format bytes") {
		t.Errorf("warnings: %q", warnings)
	}
}

func TestFormatBytesRemovesNothing(t *testing.T) {
	got, err := readAll("\xff\xfe\t\x00\\n\r\n", kvtext.Options{Format: kvtext.Bytes})
	if err != nil || !slices.Equal(got, []string{"\xff\xfe", "\x00\n\r"}) {
		t.Errorf("%q, %v", got, err)
	}
}

func TestSkippedLinesAreNotParsed(t *testing.T) {
	got, err := readAll("A title\nkey\tvalue\na\t1\n", kvtext.Options{FromLine: 3})
	if err != nil || !slices.Equal(got, []string{"a", "1"}) {
		t.Errorf("%q, %v", got, err)
	}
}
