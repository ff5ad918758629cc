package yamledit_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/yamledit"
)

func TestAChangeKeepsTheRestOfTheFile(t *testing.T) {
	for before, after := range map[string]string{
		"# top\nrack: 010\n\n# store\ns:\n  pd: a, b # two\n":    "# top\nrack: 010\n\n# store\ns:\n  pd: [\"c\"] # two\n",
		"\ufeffs:\r\n  # two\r\n  pd:\r\n    - a\r\n    - b\r\n": "s:\n  # two\n  pd:\n    - \"c\"\n",
		"s: {pd: &all [a, b]}\nr: {pd: *all}\n":                  "s: {pd: &all [\"c\"]}\nr: {pd: *all}\n",
		"x-a: &a {pd: [a, b]}\n\ns:\n  <<: *a\n":                 "x-a: &a {pd: [a, b]}\n\ns:\n  <<: *a\n  pd: [\"c\"]\n",
	} {
		f, err := yamledit.Parse(before)
		if err != nil {
			t.Fatal(err)
		}
		f.Section("s").SetList("pd", []string{"a", "b"})
		if got, _ := f.Encode(); got != before {
			t.Errorf("the same values made %q of %q", got, before)
		}
		f.Section("s").SetList("pd", []string{"c"})
		if got, err := f.Encode(); got != after {
			t.Errorf("got %q (%v), want %q", got, err, after)
		}
	}
}

func TestCommentsStayWithTheirKeysAndItems(t *testing.T) {
	const before = "s:\n  pd: # the drivers\n    # rack 1\n    - a # first\n    - b # second\n  memory: 1GiB\n"
	for after, change := range map[string]func(yamledit.Mapping){
		"s:\n  pd: # the drivers\n    - \"c\"\n    # rack 1\n    - a # first\n  memory: 1GiB\n": func(s yamledit.Mapping) { s.SetList("pd", []string{"c", "a"}) },
		"s:\n  pd: [] # the drivers\n  memory: 1GiB\n":                                          func(s yamledit.Mapping) { s.SetList("pd", nil) },
		"s:\n  pd: \"c\" # the drivers\n  memory: 1GiB\n":                                       func(s yamledit.Mapping) { s.Set("pd", "c") },
	} {
		f, err := yamledit.Parse(before)
		if err != nil {
			t.Fatal(err)
		}
		change(f.Section("s"))
		if got, err := f.Encode(); got != after {
			t.Errorf("got %q (%v), want %q", got, err, after)
		}
	}
}

func TestLongLinesAreNotFolded(t *testing.T) {
	path := strings.Repeat("/a long name", 12)
	kept := "s:\n  data-dir: " + path + "\n  label: {zone: " + strings.Repeat("z", 90) + ", rack: r1, host: h1}\n"
	f, err := yamledit.Parse(kept)
	if err != nil {
		t.Fatal(err)
	}
	f.Section("s").Set("raft-log-dir", path)
	want := kept + "  raft-log-dir: \"" + path + "\"\n"
	if got, err := f.Encode(); got != want {
		t.Errorf("got %q (%v), want %q", got, err, want)
	}
}

func TestAnAmbiguousFileIsRefused(t *testing.T) {
	for _, text := range []string{"", "words", "a: 1\na: 2", "a: &a {<<: *a}"} {
		if _, err := yamledit.Parse(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
