package durable_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

func TestWriteFileReplacesAFileAndLeavesNoOther(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	path := filepath.Join(dir, "file")
	for _, want := range []string{"the first text", "the next"} {
		if err := durable.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := durable.WriteFile(path, []byte(want), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("read %q, %v; want %q", got, err, want)
		}
	}
	if err := durable.WriteFile(dir, nil, 0o600); err == nil {
		t.Error("a file replaced a directory")
	}
	for _, d := range []string{dir, filepath.Dir(dir)} {
		if entries, err := os.ReadDir(d); err != nil || len(entries) != 1 {
			t.Errorf("%s holds %v, %v; want one entry", d, entries, err)
		}
	}
}
