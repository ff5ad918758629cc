package cli

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/router/client"
)

func TestYAMLKeepsALongValueOnOneLine(t *testing.T) {
	long := strings.Repeat("many words ", 30)
	var got strings.Builder
	err := writeYAML(&got, map[string]any{"records": []any{map[string]string{"value": long}}})
	if want := "records:\n  - value: \"" + long + "\"\n"; err != nil || got.String() != want {
		t.Errorf("got %q, %v; want %q", &got, err, want)
	}
}

func TestYAMLKeepsTypesAndDigits(t *testing.T) {
	views := map[string]any{
		"key: \"k\"\nvalue: \"v\"\nversion: 18446744073709551615\nversion_text: \"18446744073709551615\"\n": viewRecord(
			client.Record{Key: []byte("k"), Value: []byte("v"), Version: 1<<64 - 1}),
		"term: 9007199254740993\nterm_text: \"9007199254740993\"\nterm_in_generation: 1\n": adminview.TermOf(1<<53 + 1),

		"- 1.0e-7\n- 0.5\n- true\n- []\n": []any{1e-7, 0.5, true, []int{}},
	}
	for text := range strings.FieldsSeq("yes no On off y n ~ null 1:30 0755 1_000 1e3 .inf 2026-01-02 = <<") {
		views[`"`+text+`": "`+text+"\"\n"] = map[string]string{text: text}
	}
	for want, view := range views {
		var got strings.Builder
		if err := writeYAML(&got, view); err != nil || got.String() != want {
			t.Errorf("got %q, %v; want %q", &got, err, want)
		}
	}
}
