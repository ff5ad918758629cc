package kvtext_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// transcript lists the warnings, the records and the error of a file, in order.
func transcript(file string, o kvtext.Options) string {
	var out strings.Builder
	o.Warn = func(message string) { fmt.Fprintf(&out, "warning: %s ", message) }
	r := kvtext.NewReader(strings.NewReader(file), o)
	for {
		record, err := r.Next()
		if err != nil {
			return out.String() + err.Error()
		}
		fmt.Fprintf(&out, "[%s=%s %v] ", record.Key, record.Value, record.Expiry)
	}
}

func TestCSVAndJSONLinesAreReadOrRefusedWithACause(t *testing.T) {
	const at = "2030-01-31T12:00:00Z"
	type options = kvtext.Options
	auto, named, headless := options{}, options{Name: "A.CSV"}, options{Header: kvtext.HeaderNo}
	for _, c := range []struct {
		options
		file, begins string
	}{
		{auto, "\ufeffKey;Value\r\na;1,5\r\n;\r\nb;\"x;\"\"\ny\"\r\n", "[a=1,5 never] [b=x;\"\ny never] EOF"},
		{auto, "sep=;\n;expires; value;key\n;2030-01-31 13:00:00+01:00;C:\\n;a\n", `[a=C:\n ` + at + "] EOF"},
		{options{Header: kvtext.HeaderYes}, "word,n,ttl\na,1,90s\n", "[a=1 after 1m30s] EOF"},
		{options{FromLine: 4}, "A title, with a comma\nvalue;key\n1;a\n2\t;b\n", "[b=2\t never] EOF"},
		{options{FromLine: 3, Header: kvtext.HeaderYes}, "word,n\na,1\nb,2\n", "warning: line 3: --header means the first row"},
		{headless, "key,value\na,1," + at, "[key=value never] [a=1 " + at + "] EOF"},
		{auto, "key\tvalue\texpires\na\t1\t2030-01-31 13:00:00+01\nb\t2\t2030-01-31T12:00:00+0000", "[a=1 " + at + "] [b=2 " + at + "] EOF"},
		{named, "key,expires\n", "line 1: this looks like a header"},
		{named, "word,n\n", "line 1: the first row does not name"},
		{named, "a,b\t1\n", "line 1: the name says CSV"},
		{auto, "{v}:1,Anna\n", "line 1: no tab between key and value, and the line looks like CSV"},
		{options{Format: kvtext.Keys}, "v:1,Anna\n", "warning: line 1: the whole line is the key"},
		{options{Format: kvtext.CSV, FromLine: 2}, "\nTitle,\nkey,value\n", "[Title= never] line 3: this looks like the header"},
		{headless, "a;1,5\n", "line 1: either ';' or ','"},
		{headless, "a,1,5\n", `line 1: column 3: expires "5"`},
		{auto, "key,value,expiry\na,1," + at, `line 2: column 3, named "expiry" in line 1: only key`},
		{auto, "\nkey,value,expires,Remarks\na,1,,\nb,2,,new", `[a=1 never] line 4: column 4, named "Remarks" in line 2: only key`},
		{auto, "key\tvalue\tRemarks\na\t1\tnew", `line 2: column 3, named "Remarks" in line 1: only key`},
		{options{Header: kvtext.HeaderYes}, "word,n,Remarks\na,1,new", `line 2: column 3, named "Remarks" in line 1: only key`},
		{auto, "key,value,ttl\na,1,5,1h", `line 2: column 3: ttl "5"`},
		{auto, `{"key":"a","value":"1","Remarks":"new"}`, `line 1: unknown field "Remarks"`},
		{auto, "key,value,value\na,1,2", `line 2: column 3, named "value" in line 1: only key`},
		{auto, "key,value\na;1\n", "line 2: the row has no value"},
		{auto, "key,value\nK\xf6ln,1\n", "line 2: the text is not UTF-8"},

		{auto, `{"key":7,"value":{"a": 1.0},"ttl":"1h","expires":null}`, `[7={"a": 1.0} after 1h0m0s] EOF`},
		{auto, `{"key_base64":"/w==","value":"C:\\n","version":"5"}`, "[\xff=C:\\n never] EOF"},
		{auto, `{"key":"\\xff","value":"\\n","version":5,"version_text":"5"}`, "[\xff=\n never] EOF"},
		{auto, `{"key":"a","value":"\\n","version":5}`, "line 1: value: the backslash"},
		{auto, `{"key":"a","value":null}`, "line 1: value: missing"},
		{auto, `{"key":"a","value":"\ud83d"}`, "line 1: value: half a surrogate"},
		{auto, `{"key":"a","value":"","expiry":1}`, `line 1: unknown field "expiry"`},
		{auto, `{"key":"a","key":"b","value":""}`, `line 1: duplicate field "key"`},
		{auto, `{"key":"a","value":"","ttl":0}`, `line 1: ttl "0"`},
		{auto, `{"key":"a","value":"","ttl":"1s","expires":"` + at + `"}`, "line 1: both"},
		{auto, `{"key":"a","value":null,"value":""}`, `line 1: duplicate field "value"`},
		{auto, `{"key":"a","Value":""}`, `line 1: unknown field "Value"`},
		{auto, `{"key":"a","value":{"b":1,"b":"\ud83d"}}`, `[a={"b":1,"b":"\ud83d"} never] EOF`},
		{auto, `{"key":"\ud83d\ude00","value":"\ufffd"}`, "[\U0001f600=\ufffd never] EOF"},
		{auto, `{"key_base64":"YW\nI=\n","key":null,"value_base64":""}`, "[ab= never] EOF"},
		{auto, `{"key":"a","value_base64":"YQ"}`, "line 1: value: the field for base64 needs"},
		{auto, `{"key":"a","length":2,"type":"list"}`, `line 1: a record with the field "type"`},
		{auto, `{"key":"a",`, "line 1: unexpected EOF, after 11 bytes: each line"},
		{auto, `{"key":"a","value":""}{}`, "line 1: invalid character '{' after top-level value"},
		{options{Format: kvtext.JSONL}, "[1]\n", "line 1: this is not a JSON object: each line"},
		{auto, "[\n", "line 1: this is not a JSON object: each line"},

		{options{FromLine: 99}, "a\t1\nb\t2", "the file ends with line 2, before --from-line 99"},
		{options{FromLine: 2}, "header\n", "warning: line 2: the file ends before --from-line EOF"},
	} {
		if got := transcript(c.file, c.options); !strings.HasPrefix(got, c.begins) {
			t.Errorf("%q gives %q, want %q", c.file, got, c.begins)
		}
	}
}

func TestWrittenRecordsLoadUnchangedFromAnyLineOrAreRefused(t *testing.T) {
	text := []string{"key", "value", "sep=", ",", ";", "|", "\t", `"`, `\`, " ", "\n", "\r\n", "ö", "\x1b", "\ufffd", "{"}
	all := append([]string{"\r", "\x00", "\x1a", "\ufeff", "\xff"}, text...)
	times := rapid.SampledFrom([]time.Time{{}, time.UnixMilli(1_900_000_000_123), time.UnixMilli(1 << 62)})
	for _, o := range []kvtext.Options{{Format: kvtext.JSONL}, {Format: kvtext.CSV}, {Format: kvtext.CSV, Separator: ";"}} {
		rapid.Check(t, func(t *rapid.T) {
			pieces := rapid.SampledFrom([][]string{text, all}).Draw(t, "pieces")
			draw := func(least int) []byte {
				return []byte(strings.Join(rapid.SliceOfN(rapid.SampledFrom(pieces), least, 5).Draw(t, "bytes"), ""))
			}
			var file bytes.Buffer
			w, _ := kvtext.NewWriter(&file, o, false)
			for range 8 {
				want := kvtext.Record{Key: draw(1), Value: draw(0), Expiry: kvtext.Expiry{At: times.Draw(t, "expiry")}}
				line := bytes.Count(file.Bytes(), []byte("\n")) + 1
				if err := w.Write(want); err != nil {
					if o.Format != kvtext.CSV || len(pieces) == len(text) || !strings.Contains(err.Error(), kvtext.Escape(want.Key)) {
						t.Fatal(err)
					}
					continue
				}
				r := kvtext.NewReader(bytes.NewReader(file.Bytes()), kvtext.Options{FromLine: line})
				got, err := r.Next()
				if err != nil || !bytes.Equal(got.Key, want.Key) || !bytes.Equal(got.Value, want.Value) || !got.Expiry.At.Equal(want.Expiry.At) {
					t.Fatalf("line %d of %q gives %q, %v; want %q", line, &file, got, err, want)
				}
				if _, err := r.Next(); !errors.Is(err, io.EOF) {
					t.Fatalf("after the last record of %q: %v", &file, err)
				}
			}
		})
	}
}
