package kvtext_test

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

func TestPlainTextIsNotEscaped(t *testing.T) {
	for _, s := range []string{"", "hello", "grüße, 世界", `quo"te`, "user{42}:name", "a b"} {
		if got := kvtext.Escape([]byte(s)); got != s {
			t.Errorf("%q became %q", s, got)
		}
	}
}

func TestUnprintableBytesAreEscaped(t *testing.T) {
	for raw, want := range map[string]string{
		"a\tb":        `a\tb`,
		"a\nb\r":      `a\nb\x0d`,
		`C:\dir`:      `C:\\dir`,
		"\x00\x1b[1m": `\x00\x1b[1m`,
		"\xff\xfe":    `\xff\xfe`,
		"ü"[:1]:       `\xc3`,
		"\u00a0":      `\xc2\xa0`,
		"\u2028":      `\xe2\x80\xa8`,
		"\ufffd":      "\ufffd", // a real replacement character, not a decoding error
	} {
		if got := kvtext.Escape([]byte(raw)); got != want {
			t.Errorf("%q became %s, want %s", raw, got, want)
		}
	}
}

func TestAnyRecordRoundTrips(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var file []byte
		var want []kvtext.Record
		for range rapid.IntRange(0, 20).Draw(t, "records") {
			r := kvtext.Record{
				Key:   rapid.SliceOfN(rapid.Byte(), 1, 30).Draw(t, "key"),
				Value: rapid.SliceOfN(rapid.Byte(), 0, 200).Draw(t, "value"),
			}
			want = append(want, r)
			file = kvtext.AppendRecord(file, r)
		}
		if n := bytes.Count(file, []byte{'\n'}); n != len(want) {
			t.Fatalf("%d records made %d lines", len(want), n)
		}
		r := kvtext.NewReader(bytes.NewReader(file), kvtext.Options{})
		for i, w := range want {
			got, err := r.Next()
			if err != nil {
				t.Fatalf("record %d: %v", i, err)
			}
			if !bytes.Equal(got.Key, w.Key) || !bytes.Equal(got.Value, w.Value) {
				t.Fatalf("record %d came back as %q, want %q", i, got, w)
			}
		}
		if _, err := r.Next(); !errors.Is(err, io.EOF) {
			t.Fatalf("after the last record: %v", err)
		}
		if r.Bytes() != int64(len(file)) {
			t.Fatalf("read %d of %d bytes", r.Bytes(), len(file))
		}
	})
}

func TestALineKeepsItsExpiry(t *testing.T) {
	for _, at := range []time.Time{{}, time.UnixMilli(1_900_000_000_123), time.UnixMilli(1 << 62)} {
		for _, key := range []string{"k", `{"key":1}`, "key"} {
			line := kvtext.AppendRecord(nil, kvtext.Record{Key: []byte(key), Value: []byte("expires=value"), Expiry: kvtext.Expiry{At: at}})
			got, err := kvtext.NewReader(bytes.NewReader(line), kvtext.Options{}).Next()
			if err != nil || string(got.Key) != key || string(got.Value) != "expires=value" || !got.Expiry.At.Equal(at) {
				t.Errorf("%q came back as %q, %q, %v: %v", line, got.Key, got.Value, got.Expiry, err)
			}
		}
	}
}

func TestErrorsNameLineAndRemedy(t *testing.T) {
	for text, want := range map[string]string{
		"a\t1\nb":        "line 2: no tab",
		"\tvalue":        "line 1: the key is empty",
		"a\tb\tc":        `line 1: a second tab: write \t`,
		"\n\na\n":        "line 3: no tab",
		`a` + "\t" + `\`: `line 1: value: a backslash at the end`,
		`\q` + "\t":      `line 1: key: \q is no escape`,
		"a\t" + `\x4`:    `line 1: value: \x needs two`,
		"a\t" + `\xzz`:   `line 1: value: \x needs two`,
	} {
		r := kvtext.NewReader(strings.NewReader(text), kvtext.Options{})
		var err error
		for err == nil {
			_, err = r.Next()
		}
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %q does not say %q", text, err, want)
		}
	}
}

func TestTheLastLineNeedsNoNewlineAndEmptyLinesAreSkipped(t *testing.T) {
	r := kvtext.NewReader(strings.NewReader("a\t1\n\n  \nb\t"), kvtext.Options{})
	first, err := r.Next()
	if err != nil || string(first.Key) != "a" || r.Line() != 1 {
		t.Fatalf("first: %q %v at line %d", first, err, r.Line())
	}
	second, err := r.Next()
	if err != nil || string(second.Key) != "b" || len(second.Value) != 0 || r.Line() != 4 {
		t.Fatalf("second: %q %v at line %d", second, err, r.Line())
	}
	if _, err := r.Next(); !errors.Is(err, io.EOF) {
		t.Fatalf("end: %v", err)
	}
}

func TestAnEndlessLineIsRefusedNotBuffered(t *testing.T) {
	r := kvtext.NewReader(endless{}, kvtext.Options{})
	if _, err := r.Next(); err == nil || !strings.Contains(err.Error(), "longer than any record") {
		t.Errorf("an endless line gives %v", err)
	}
}

type endless struct{}

func (endless) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = 'a'
	}
	return len(p), nil
}

// FuzzParseRecord holds two laws: what parses comes back unchanged through its
// text form, and whatever the bytes are, their text form means them.
func FuzzParseRecord(f *testing.F) {
	for _, seed := range []string{"a\tb", "", "\t", `\x00` + "\t" + `\n`, "a\t\xff", `k\`, "k\tv\r"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		raw, err := kvtext.Unescape(kvtext.AppendEscaped(nil, line))
		if err != nil || !bytes.Equal(raw, line) {
			t.Fatalf("%q came back as %q (%v)", line, raw, err)
		}
		if bytes.IndexByte(line, '\n') >= 0 {
			return // never within a line
		}
		record, err := kvtext.ParseRecord(line)
		if err != nil {
			return
		}
		text := kvtext.AppendRecord(nil, record)
		again, err := kvtext.ParseRecord(text[:len(text)-1])
		if err != nil || !bytes.Equal(again.Key, record.Key) || !bytes.Equal(again.Value, record.Value) {
			t.Fatalf("%q means %q, but its text %q means %q (%v)", line, record, text, again, err)
		}
	})
}
