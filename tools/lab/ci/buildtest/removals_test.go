package buildtest

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestAReleasedNameGoesOnlyIfTheChangelogNamesIt(t *testing.T) {
	const (
		flag     = "flag ctl get --raw\n"
		verb     = "verb ctl get\n"
		metric   = "metric puts counter\n"
		label    = "metric puts label code\n"
		released = "verb ctl\n" + verb + flag + "verb ctl getall\n" + metric + label + "setting wal.sync\n"
	)
	for _, tc := range []struct{ name, removed, changelog, want string }{
		{"nothing is removed", "", "", ""},
		{"no section", flag, "`ctl get --raw`", flag},
		{"a flag", flag, "### Removed\n- `wal.sync` and `ctl get --raw`", ""},
		{"another section", flag, "### Removed\n### Other\n- `ctl get --raw`", flag},
		{"no backquotes", flag, "### Removed\n- `a` ctl get --raw `b`", flag},
		{"a verb with its flags", verb + flag, "### Removed\n- `ctl get`", ""},
		{"a verb that stays", flag, "### Removed\n- `ctl` and `ctl get`", flag},
		{"a longer verb", verb + flag + "verb ctl getall\n", "### Removed\n- `ctl get`", "verb ctl getall\n"},
		{"a metric with its labels", metric + label, "### Removed\n- `puts`", ""},
		{"a metric that stays", label, "### Removed\n- `puts`", label},
		{"a label", label, "### Removed\n- `puts{code}`", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			current := released + "verb ctl new\n"
			for line := range strings.Lines(tc.removed) {
				current = strings.Replace(current, line, "", 1)
			}
			dir := t.TempDir()
			files := []string{filepath.Join(dir, "old"), filepath.Join(dir, "new"), filepath.Join(dir, "changelog")}
			for i, text := range []string{released, current, tc.changelog} {
				write(t, files[i], text)
			}
			if got, err := run("LC_ALL=C", "unannounced-removals", files...); got != tc.want || err != nil {
				t.Errorf("got %q, %v, want %q", got, err, tc.want)
			}
		})
	}
}
