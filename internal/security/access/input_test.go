package access

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestSpacesCountInAPasswordButNotAroundAToken(t *testing.T) {
	token, _ := NewToken("id")
	for text, want := range map[string]string{
		token + " \n": token, "\ufeff\t" + token + "\u00a0\r\n \r\n": token, " word \n": " word ", "mvt_word \n": "mvt_word ",
	} {
		if got, err := ReadSecret(strings.NewReader(text), "file"); err != nil || got != want {
			t.Errorf("%q is read as %q (%v)", text, got, err)
		}
	}
}

func TestEveryAuditFieldIsQuotedUnlessItIsPrintable(t *testing.T) {
	for text, want := range map[string]string{
		"a\u009b": `"a\u009b"`, "a\u202e": `"a\u202e"`, "a\x7f": `"a\x7f"`, "a\x1b": `"a\x1b"`, "a\xff": `"a\xff"`, `key "ä"`: `key "ä"`,
	} {
		path := filepath.Join(t.TempDir(), "audit")
		a, err := OpenAudit(path, nil)
		if err != nil {
			t.Fatal(err)
		}
		var e, got Event
		for _, field := range reflect.ValueOf(&e).Elem().Fields() {
			field.SetString(text)
		}
		a.Record(e)
		line, _ := os.ReadFile(path)
		if err := json.Unmarshal(line, &got); err != nil || got != (Event{want, want, want, want, want, want, want, want}) {
			t.Errorf("%q is written as %q (%v)", text, line, err)
		}
	}
}
