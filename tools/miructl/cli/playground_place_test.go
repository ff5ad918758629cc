package cli

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestThePlaygroundUsesTheHomeDirectoryOnlyIfItMust(t *testing.T) {
	home, dir := t.TempDir(), filepath.Join(t.TempDir(), "data")
	t.Setenv("HOME", home)
	if got := usableDataDir(dir); got != dir {
		t.Errorf("a writable directory was replaced by %s", got)
	}
	if got := usableDataDir("/dev/null/data"); !strings.HasPrefix(got, home) {
		t.Errorf("got %s, want a directory in %s", got, home)
	}
}
