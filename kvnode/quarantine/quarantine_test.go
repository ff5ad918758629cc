package quarantine

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
)

func TestTheNewestSetsOfEachKindAreKept(t *testing.T) {
	d := In(t.TempDir(), slog.New(slog.DiscardHandler))
	check(t, d.Keep("rare", "first", fileWith(t, "r")))
	for _, content := range strings.Fields("a b c d e f g h i j k k k") { // ends in a crash loop
		check(t, d.Keep("frequent", "later", fileWith(t, content)))
	}
	expect(t, d, "*/file", "ijkr")
	expect(t, d, "rare-*/CAUSE", "first\n")
}

func TestAnInterruptedCopyIsMadeAgain(t *testing.T) {
	d := In(t.TempDir(), slog.New(slog.DiscardHandler))
	check(t, os.MkdirAll(filepath.Join(d.path, incompleteName), 0o700))
	check(t, os.WriteFile(filepath.Join(d.path, incompleteName, "file"), []byte("wh"), 0o600))
	check(t, d.Keep("log", "", fileWith(t, "whole")))
	expect(t, d, "*/file", "whole")
}

func TestAFullDiskStopsTheRepairAndCostsNoCopy(t *testing.T) {
	d := In(t.TempDir(), slog.New(slog.DiscardHandler))
	check(t, d.Keep("log", "", fileWith(t, "old")))
	d.measure = func(string) (diskspace.Space, error) {
		return diskspace.Space{CapacityBytes: 1 << 30, FreeBytes: reserveBytes + 2}, nil
	}
	if err := d.Keep("log", "", fileWith(t, "new")); err == nil || !strings.Contains(err.Error(), "make room") {
		t.Errorf("Keep: %v, want an error with the remedy", err)
	}
	expect(t, d, "*/file", "old")
}

func fileWith(t *testing.T, content string) []string {
	path := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(path, []byte(content), 0o600))
	return []string{path}
}

func expect(t *testing.T, d *Dir, pattern, want string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(d.path, pattern))
	check(t, err)
	var got strings.Builder
	for _, path := range paths {
		_, err := readInto(&got, path)
		check(t, err)
	}
	if got.String() != want {
		t.Errorf("%v hold %q, want %q", paths, got.String(), want)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
